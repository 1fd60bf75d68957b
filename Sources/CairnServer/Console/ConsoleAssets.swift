/// The console's style, script and icon. They are in the binary, so that a page needs no other host.
enum ConsoleAssets {
    static let all = [
        (path: "/console.css", type: "text/css", text: style),
        (path: "/console.js", type: "text/javascript", text: script),
        (path: "/cairn.svg", type: "image/svg+xml", text: icon),
    ]

    private static let icon = """
        <svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 24 24">
        <ellipse cx="12" cy="19" rx="10" ry="4" fill="#5b7083"/>
        <ellipse cx="11.5" cy="11.3" rx="7" ry="3.2" fill="#7f93a5"/>
        <ellipse cx="12.5" cy="5" rx="4.2" ry="2.6" fill="#e08a3c"/></svg>
        """

    /// Renews the overview by sections. One with the keyboard's focus, a selection or the pointer on a button stays,
    /// so that nobody ends the operation that has just slipped under their finger.
    private static let script = """
        async function renew() {
          if (!document.hidden) {
            const answer = await fetch("/", {signal: AbortSignal.timeout(10000)}).catch(() => null);
            document.getElementById("stale").hidden = answer !== null;
            if (answer?.status === 403) return location.reload();
            const page = new DOMParser().parseFromString(await answer?.text().catch(() => "") ?? "", "text/html");
            for (const fresh of page.querySelectorAll("section[id]")) {
              const old = document.getElementById(fresh.id);
              const isInUse = old?.querySelector(":focus, button:hover")
                || old && !getSelection().isCollapsed && getSelection().containsNode(old, true);
              if (old && !isInUse && !old.isEqualNode(fresh)) old.replaceWith(fresh);
            }
          }
          setTimeout(renew, 3000);
        }
        setTimeout(renew, 3000);
        """

    private static let style = """
        :root {
          color-scheme: light dark;
          --page: #f5f6f8; --card: #fff; --rule: #dfe3e8; --text: #1c2530; --quiet: #5a6775; --accent: #1d5fd0;
          --second: #a8560a; --good: #14703c; --warn: #8a5a00; --bad: #b3261e;
        }
        @media (prefers-color-scheme: dark) {
          :root {
            --page: #11161c; --card: #1a212a; --rule: #2d3845; --text: #e3e8ee; --quiet: #97a4b3; --accent: #79aaff;
            --second: #f0a860; --good: #5fd08c; --warn: #f0c050; --bad: #ff8a80;
          }
        }
        * { box-sizing: border-box; }
        [hidden] { display: none !important; }
        body { margin: 0; background: var(--page); color: var(--text); font: 15px/1.5 system-ui, sans-serif; }
        header {
          display: flex; flex-wrap: wrap; gap: .4em 1em; align-items: center; background: var(--card);
          padding: .6em max(1em, 50% - 35em); border-bottom: 1px solid var(--rule);
        }
        main { max-width: 72em; margin: 0 auto; padding: .5em 1em 4em; }
        h1 { font-size: 1.25em; overflow-wrap: anywhere; }
        h2 { font-size: 1.05em; margin: 1.6em 0 .5em; }
        a { color: var(--accent); text-decoration: none; }
        a:hover, p a { text-decoration: underline; }
        :focus-visible { outline: 2px solid var(--accent); outline-offset: 2px; }
        code, pre, textarea, .query input { font: 13px/1.5 ui-monospace, monospace; }
        pre { margin: 0; white-space: pre-wrap; overflow-wrap: anywhere; }
        .brand { display: flex; gap: .4em; align-items: center; color: inherit; font: bold 1.15em system-ui; }
        .account { margin-left: auto; }
        .quiet { color: var(--quiet); font-weight: 400; }
        .unseen { position: absolute; clip-path: inset(50%); }
        .narrow { max-width: 22em; margin: 3em auto; }
        .card { background: var(--card); border: 1px solid var(--rule); border-radius: 8px; padding: .7em 1em; }
        div.card { padding: .2em .4em; overflow-x: auto; }
        article { margin: .5em 0; }
        .edit { float: right; margin-left: 1em; }
        .good { --tone: var(--good); } .warn { --tone: var(--warn); } .bad { --tone: var(--bad); }
        .verdict, .pill { background: color-mix(in srgb, var(--tone, var(--quiet)) 10%, var(--card)); }
        .verdict {
          margin: 1em 0; padding: .8em 1em; border-radius: 8px; overflow-wrap: anywhere;
          border-left: 4px solid var(--tone, var(--accent));
        }
        .verdict b, .pill { color: var(--tone, var(--text)); }
        .pill { display: inline-block; margin: 1px 0; padding: 0 .6em; border-radius: 1em; font-size: .9em; }
        table { width: 100%; border-collapse: collapse; }
        th, td { padding: .4em .6em; text-align: left; vertical-align: baseline; white-space: nowrap; }
        th { color: var(--quiet); font-size: .85em; font-weight: 600; }
        tr + tr { border-top: 1px solid var(--rule); }
        .n { text-align: right; font-variant-numeric: tabular-nums; }
        .long { width: 55%; min-width: 18em; white-space: normal; overflow-wrap: anywhere; }
        .wrapped { white-space: normal; font-size: .85em; }
        .plots, .tiles { display: grid; gap: .7em; grid-template-columns: repeat(auto-fit, minmax(19em, 1fr)); }
        .tiles { grid-template-columns: repeat(auto-fill, minmax(13em, 1fr)); }
        .tiles a { display: flex; justify-content: space-between; gap: 1em; overflow-wrap: anywhere; }
        .tiles span { white-space: nowrap; }
        figure { margin: 0; }
        figcaption { margin-bottom: .3em; font-size: .9em; }
        figcaption .quiet { display: block; }
        figcaption b { font-size: 1.5em; }
        figcaption span + span { margin-right: .8em; }
        svg { display: block; width: 100%; height: 6em; overflow: visible; }
        path {
          fill: none; stroke: currentColor; stroke-width: 1.6; stroke-linecap: round; stroke-linejoin: round;
          vector-effect: non-scaling-stroke;
        }
        .grid { color: var(--rule); stroke-width: 1; }
        .line0 { color: var(--accent); } .line1 { color: var(--second); }
        .axis { display: flex; justify-content: space-between; color: var(--quiet); font-size: .75em; }
        .query { display: flex; flex-wrap: wrap; gap: .6em; align-items: end; }
        .query label { flex: 1 1 12em; color: var(--quiet); font-size: .85em; }
        .query .wide { flex: 3 1 20em; }
        details { flex-basis: 100%; }
        summary { width: fit-content; color: var(--quiet); font-size: .85em; cursor: pointer; }
        input, textarea, button {
          padding: .4em .7em; border: 1px solid var(--rule); border-radius: 6px;
          background: var(--page); color: var(--text);
        }
        input, textarea { width: 100%; }
        button { font: inherit; padding: .25em .9em; cursor: pointer; }
        button.main { background: var(--accent); border-color: var(--accent); color: var(--card); }
        .pager { display: flex; gap: 1em; justify-content: end; margin: .7em 0; }
        """
}
