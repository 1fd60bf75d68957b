/// The console's HTML, in Mustache. Every value is escaped: there is no triple brace.
enum ConsoleTemplate: CaseIterable {
    case overview, database, collection, document, login, foreignLink

    var source: String {
        let content =
            switch self {
            case .overview: Self.verdict + Self.nodes + Self.databases + Self.operations + Self.backupsAndGroups
            case .database: Self.collections
            case .collection: Self.documents
            case .document: Self.editor
            case .login: Self.loginForm
            case .foreignLink: #"<h1>Another site has led you here</h1><p><a href="{{link}}">Run its query</a></p>"#
            }
        return Self.head + content + "</main></body></html>"
    }

    private static let head = """
        <!doctype html>
        <html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width">
        <title>Cairn, {{title}}</title>
        <link rel="icon" href="/cairn.svg"><link rel="stylesheet" href="/console.css">
        {{#isLive}}<script src="/console.js" defer></script>{{/isLive}}
        </head><body><header>
        <a class="brand" href="/"><img src="/cairn.svg" alt="" width="24" height="24">Cairn</a>
        <span class="quiet">{{clusterName}}</span>
        <span id="stale" class="pill bad" role="alert" hidden>This node does not answer; the page is old</span>
        <span class="account">
        {{#user}}<form method="post" action="/logout">{{user}} <button>Log out</button></form>{{/user}}
        {{#mayLogIn}}<a href="/login">Log in</a>{{/mayLogIn}}
        </span></header><main>
        """

    private static let failure = #"{{#failure}}<p class="verdict bad" role="alert">{{failure}}</p>{{/failure}}"#

    private static let pager = """
        {{#pager}}<nav class="pager" aria-label="Pages"><span class="quiet">{{from}} to {{to}}</span>
        {{#previous}}<a href="{{previous}}" rel="prev">Previous</a>{{/previous}}
        {{#next}}<a href="{{next}}" rel="next">Next</a>{{/next}}</nav>{{/pager}}
        """

    // MARK: - The overview

    private static let verdict = """
        <h1 class="unseen">Overview</h1>
        {{#cluster}}<section id="verdict">
        {{#findings}}<p class="verdict {{level}}"><b>{{problem}}.</b> {{advice}}</p>{{/findings}}
        {{^findings}}<p class="verdict good"><b>All is well.</b> {{nodeCount}} up, and every group has a leader.</p>
        {{/findings}}</section>{{/cluster}}
        """

    private static let nodes = """
        {{#cluster}}<section id="nodes"><h2>Nodes</h2><div class="card"><table>
        <tr><th>Node</th><th>Clients at</th><th>State</th><th class="n">Leads</th><th class="n">Connections</th>
        <th class="n">Memory</th><th class="n">Disk free</th><th class="n">Up for</th><th class="n">Release</th></tr>
        {{#nodes}}<tr><td>{{id}}</td><td><code>{{address}}</code></td>
        <td><span class="pill {{level}}">{{state}}</span></td>
        <td class="n">{{leads}}</td><td class="n">{{connections}}</td><td class="n">{{memory}}</td>
        <td class="n">{{free}}</td><td class="n">{{uptime}}</td><td class="n">{{version}}</td></tr>{{/nodes}}
        </table></div></section>
        <section id="plots"><h2>The last {{minutes}} minutes</h2><div class="plots">{{#plots}}
        <figure class="card"><figcaption><span class="quiet">{{heading}}</span>
        {{#lines}}<span class="line{{number}}"><b>{{latest}}</b> {{label}}</span>{{/lines}}</figcaption>
        <span class="axis">{{top}}</span>
        <svg viewBox="0 -2 {{width}} 104" preserveAspectRatio="none" role="img" aria-label="{{heading}}, up to {{top}}">
        <path class="grid" d="M0 0H{{width}}M0 50H{{width}}M0 100H{{width}}"/>
        {{#lines}}<path class="line{{number}}" d="{{path}}"/>{{/lines}}</svg>
        <span class="axis"><span>{{minutes}} min ago</span><span>{{halfTime}}</span><span>now</span></span></figure>
        {{/plots}}</div></section>{{/cluster}}
        """

    private static let databases = """
        <section id="databases"><h2>Databases</h2>
        {{^mayBrowse}}<p class="quiet"><a href="/login">Log in</a> to see data and operations.</p>
        {{/mayBrowse}}
        {{#databasesFailure}}<p class="quiet">They cannot be listed: {{databasesFailure}}</p>{{/databasesFailure}}
        <div class="tiles">{{#databases}}
        <a class="card" href="{{link}}"><b>{{name}}</b><span class="quiet">{{size}}</span></a>{{/databases}}</div>
        {{#moreDatabases}}<form class="query" action="/database"><label>One of {{moreDatabases}} more
        <input name="db" required></label><button>Open</button></form>{{/moreDatabases}}
        </section>
        """

    private static let operations = """
        {{#operations}}<section id="running"><h2>Running operations</h2>
        {{^hasRunning}}<p class="quiet">None at this moment.</p>{{/hasRunning}}
        {{#hasRunning}}<div class="card"><table>
        <tr><th class="n">For</th><th>Node</th><th>On</th><th>Command</th><th>Client</th><td></td></tr>
        {{#running}}<tr><td class="n">{{time}}</td><td>{{node}}</td><td>{{namespace}}</td>
        <td class="long"><code>{{command}}</code></td><td>{{client}}</td><td>{{#mayEnd}}
        <form method="post" action="/end-operation"><input type="hidden" name="node" value="{{node}}">
        <input type="hidden" name="number" value="{{number}}">
        <button aria-label="End the operation on {{namespace}}">End</button></form>{{/mayEnd}}</td></tr>{{/running}}
        </table></div>{{/hasRunning}}</section>
        <section id="slow"><h2>Slow operations</h2>
        {{^hasSlow}}<p class="quiet">None since the nodes were started.</p>{{/hasSlow}}
        {{#hasSlow}}<div class="card"><table>
        <tr><th>At (UTC)</th><th class="n">Took</th><th>Node</th><th>On</th><th>Command</th><th>Plan</th></tr>
        {{#slow}}<tr><td>{{ended}}</td><td class="n">{{time}}</td><td>{{node}}</td><td>{{namespace}}</td>
        <td class="long"><code>{{command}}</code></td><td class="wrapped">{{plan}}</td></tr>{{/slow}}
        </table></div>{{/hasSlow}}</section>{{/operations}}
        """

    private static let backupsAndGroups = """
        {{#cluster}}<section id="backups"><h2>Backups</h2>
        {{#backup}}<p>{{summary}}.{{#isScheduled}} They go to <code>{{destination}}</code>.{{/isScheduled}}</p>
        {{/backup}}
        {{^backup}}<p class="quiet">There is none. Set <code>backup.to</code>, or run
        <code>cairn backup create</code>.</p>{{/backup}}</section>
        <section id="groups"><h2>Raft groups <span class="quiet">{{groupCount}}</span></h2><div class="card"><table>
        <tr><th>Group</th><th>Leader</th><th>Replicas</th><th class="n">Term</th><th class="n">Committed</th>
        <th class="n">Lag</th><th class="n">Log</th></tr>
        {{#groups}}<tr><td>{{name}}</td><td>{{leader}}</td><td>{{replicas}}</td><td class="n">{{term}}</td>
        <td class="n">{{committed}}</td><td class="n">{{lag}}</td><td class="n">{{log}}</td></tr>{{/groups}}
        </table></div></section>{{/cluster}}
        """

    // MARK: - Data

    private static let collections = """
        <h1><a href="/">Overview</a> / {{db}}</h1>\(failure)
        {{#pager}}<div class="card"><table>
        <tr><th>Collection</th><th class="n">Documents</th><th class="n">Size</th><th>Placement</th>
        <th>Indexes</th></tr>
        {{#collections}}<tr><td><a href="{{link}}">{{name}}</a></td><td class="n">{{documents}}</td>
        <td class="n">{{size}}</td><td>{{placement}}</td><td class="long">
        {{#indexes}}<span class="pill">{{index}} <span class="quiet">{{bytes}}</span></span> {{/indexes}}</td></tr>
        {{/collections}}</table></div>{{/pager}}
        {{^pager}}{{^failure}}<p class="quiet">There are no collections.</p>{{/failure}}{{/pager}}
        \(pager)
        """

    private static let place = """
        <input type="hidden" name="db" value="{{db}}"><input type="hidden" name="collection" value="{{collection}}">
        """

    private static let documents = """
        <h1><a href="/">Overview</a> / <a href="{{databaseLink}}">{{db}}</a> / {{collection}}</h1>
        <form class="query card" action="/collection">\(place)
        <label class="wide">Filter <input name="filter" value="{{filter}}" spellcheck="false"
        placeholder='{"weight": {"$gt": 10} }'></label>
        <label>Sort <input name="sort" value="{{sort}}" spellcheck="false" placeholder='{"weight": -1}'></label>
        <button class="main">Run</button><button name="plan" value="1">Plan</button>
        <details {{#isPipeline}}open{{/isPipeline}}><summary>Pipeline</summary>
        <textarea name="pipeline" rows="5" spellcheck="false" aria-label="Stages behind the filter and the sort"
        placeholder='[{"$sortByCount": "$kind"}]'>{{pipeline}}</textarea></details></form>
        \(failure)
        {{#plan}}<p class="verdict"><b>{{summary}}</b> {{facts}}</p><pre class="card">{{text}}</pre>{{/plan}}
        {{#isEmpty}}<p class="quiet">No document matches.</p>{{/isEmpty}}
        \(pager)
        {{#documents}}<article class="card">{{#editLink}}<a class="edit" href="{{editLink}}">Edit</a>{{/editLink}}
        <pre>{{text}}</pre></article>{{/documents}}
        \(pager)
        """

    private static let editor = """
        <h1><a href="/">Overview</a> / <a href="{{databaseLink}}">{{db}}</a> /
        <a href="{{collectionLink}}">{{collection}}</a> / a document</h1>
        \(failure){{#isSaved}}<p class="verdict good" role="status">Saved.</p>{{/isSaved}}
        {{#editor}}<form class="query card" method="post" action="/document">\(place)
        <input type="hidden" name="id" value="{{id}}"><input type="hidden" name="digest" value="{{digest}}">
        <textarea name="document" rows="24" spellcheck="false" aria-label="The document" autofocus>{{text}}</textarea>
        <button class="main">Save</button></form>{{/editor}}
        """

    private static let loginForm = """
        <div class="narrow"><h1>Log in</h1>\(failure)
        {{^hasUsers}}<p>This node has no users, so it shows its data only to its own machine. Reach it through an SSH
        tunnel, or set <code>security.users</code>.</p>{{/hasUsers}}
        {{#hasUsers}}{{^isSafe}}<p>A password would cross the network in the clear. Use <code>https://</code> with
        <code>security.tls</code>, or ask from the node's machine, such as through an SSH tunnel.</p>{{/isSafe}}
        {{#isSafe}}<form class="query card" method="post" action="/login">
        <label class="wide">User <input name="user" autocomplete="username" required autofocus></label>
        <label class="wide">Password
        <input name="password" type="password" autocomplete="current-password" required></label>
        <label class="wide">The user's database <input name="db" value="admin" required></label>
        <button class="main">Log in</button></form>{{/isSafe}}{{/hasUsers}}</div>
        """
}
