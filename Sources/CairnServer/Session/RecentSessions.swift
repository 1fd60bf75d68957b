import CairnSecurity
import CairnBSON

/// The logical sessions that clients used on a node, and when, as one loop knows it: to the minute where it was another
/// loop. A session that nobody used for its lifetime is not shown. When there are too many, those that rested longest
/// are forgotten: it is a list to look at, nothing depends on it.
struct RecentSessions {
    static let lifetimeMilliseconds: Int64 = 30 * 60_000
    /// Sessions that one loop remembers.
    static let countMax = 20_000

    /// How often the other loops hear of a session that is in use.
    private static let newsMilliseconds: Int64 = 60_000

    private struct Use {
        var at: Int64
        /// When the other loops were told, or told this one.
        var toldAt: Int64
        /// Who used it first.
        let user: Name?
    }

    private var lastUses: [Binary: Use] = [:]

    var count: Int { lastUses.count }

    /// Notes the session of a command that has one.
    ///
    /// - Returns: the session, and whether it is time to tell the other loops of it; nil when the command has none.
    @discardableResult
    mutating func note(_ command: Document, by user: Name? = nil, now: Int64) -> (id: Binary, isNews: Bool)? {
        guard case .document(let session)? = command["lsid"], case .binary(let id)? = session["id"],
            id.data.count == 16
        else { return nil }
        guard let last = lastUses[id] else {
            refresh(id, by: user, now: now)
            return (id, true)
        }
        let isNews = now - last.toldAt >= Self.newsMilliseconds
        lastUses[id] = Use(at: now, toldAt: isNews ? now : last.toldAt, user: last.user)
        return (id, isNews)
    }

    /// Notes that a session was used somewhere on the node, of which all loops hear.
    mutating func refresh(_ id: Binary, by user: Name? = nil, now: Int64) {
        if lastUses[id] == nil, lastUses.count >= Self.countMax { makeRoom() }
        let user = lastUses[id]?.user ?? user
        // A copy: the command's bytes must not stay for the sake of sixteen.
        lastUses[Binary(Array(id.data), subtype: id.subtype)] = Use(at: now, toldAt: now, user: user)
    }

    /// Forgets these sessions, or with nil all, where their user is meant.
    mutating func end(_ ids: [Binary]?, where isMeant: (Name?) -> Bool) {
        guard let ids else {
            lastUses = lastUses.filter { !isMeant($0.value.user) }
            return
        }
        for id in ids where isMeant(lastUses[id]?.user) { lastUses[id] = nil }
    }

    /// Forgets a tenth at once, so that the search for the oldest is rare.
    private mutating func makeRoom() {
        // The times alone: to sort or to hash all entries would take tens of milliseconds.
        let oldest = lastUses.values.map { $0.at }.sorted().prefix(Self.countMax / 10)
        guard let last = oldest.last else { return }
        var ties = oldest.count { $0 == last }
        var forgotten: [Binary] = []
        for (id, use) in lastUses where use.at < last || (use.at == last && ties > 0) {
            if use.at == last { ties -= 1 }
            forgotten.append(id)
        }
        for id in forgotten { lastUses[id] = nil }
    }

    /// Some of the sessions in the shape of `$listLocalSessions`.
    func documents(now: Int64, where isWanted: (Binary) -> Bool = { _ in true }) -> [Document] {
        lastUses.compactMap { id, lastUse in
            guard now - lastUse.at < Self.lifetimeMilliseconds, isWanted(id) else { return nil }
            let session: Document = [
                "_id": ["id": .binary(id), "uid": .binary(Binary(Name.digest(of: lastUse.user)))],
                "lastUse": .date(milliseconds: lastUse.at),
            ]
            return lastUse.user.map { session.appending("effectiveUsers", [$0].value(.user)) } ?? session
        }
    }
}
