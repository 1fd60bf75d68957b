import CairnBSON

/// A language that `$text` knows: which words mean nothing in it, and how the others are stemmed.
final class TextLanguage: Sendable {
    /// Snowball knows its stemmer by the same name.
    let name: String
    let stopWords: Set<[UInt8]>

    private init(_ name: String) {
        self.name = name
        stopWords = Set(StopWords.lists[name, default: ""].split(whereSeparator: \.isWhitespace).map { Array($0.utf8) })
    }

    /// Words stay as they are, and all count.
    static let none = TextLanguage("none")
    /// Its apostrophe is part of a word.
    static let english = TextLanguage("english")
    /// Its `I` is the capital of `ı`.
    static let turkish = TextLanguage("turkish")

    private static let known: [BSONString: TextLanguage] = {
        let others = [
            "da": "danish", "nl": "dutch", "fi": "finnish", "fr": "french", "de": "german", "hu": "hungarian",
            "it": "italian", "nb": "norwegian", "pt": "portuguese", "ro": "romanian", "ru": "russian", "es": "spanish",
            "sv": "swedish",
        ]
        let byCode = others.mapValues { TextLanguage($0) }.merging(["en": english, "tr": turkish]) { $1 }
        var known: [BSONString: TextLanguage] = ["none": none]
        for (code, language) in byCode {
            (known[BSONString(code)], known[BSONString(language.name)]) = (language, language)
        }
        return known
    }()

    /// The language of a name or a code of two letters, in either case.
    static func named(_ name: BSONString) -> TextLanguage? {
        name.utf8.count > 16 ? nil : known[BSONString(utf8: name.utf8.map(\.asciiLowercased)[...])]
    }
}

extension UInt8 {
    var asciiLowercased: UInt8 { (0x41...0x5A).contains(self) ? self | 0x20 : self }
}
