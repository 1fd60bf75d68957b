import CairnBSON
import CairnFiles
import Foundation
import Mustache

/// A page of the console: one of its templates, and the values for it.
struct ConsolePage {
    static let locale = Locale(identifier: "en_US")

    private let template: ConsoleTemplate
    private var context: [String: Any]

    init(_ template: ConsoleTemplate, title: String, _ context: [String: Any]) {
        (self.template, self.context) = (template, context)
        self.context["title"] = title
    }

    func html(for viewer: Viewer) -> String {
        var context = context
        context["clusterName"] = viewer.shared.configuration.clusterName
        context["user"] = viewer.account?.name.description
        context["mayLogIn"] = viewer.account == nil && viewer.shared.users.mode != .off && template != .login
        return Self.templates[template]?.render(context) ?? ""
    }

    /// The library escapes by `Character`, and so passes over a `<` that follows U+0600, with which it is one.
    private struct Escaping: MustacheContentType {
        func escapeText(_ text: String) -> String {
            var escaped = String.UnicodeScalarView()
            for scalar in text.unicodeScalars {
                if "&<>\"'".unicodeScalars.contains(scalar) {
                    escaped += "&#\(scalar.value);".unicodeScalars
                } else {
                    escaped.append(scalar)
                }
            }
            return String(escaped)
        }
    }

    /// None has a partial, in which the library would go back to its own escaping.
    private static let templates: [ConsoleTemplate: MustacheTemplate] = {
        MustacheContentTypes.register(Escaping(), named: "CONSOLE")
        return Dictionary(
            uniqueKeysWithValues: ConsoleTemplate.allCases.map { template in
                do {
                    return (template, try MustacheTemplate(string: "{{%CONTENT_TYPE:CONSOLE}}" + template.source))
                } catch {
                    preconditionFailure("the template \(template): \(error)")
                }
            })
    }()

    static func link(_ path: String, _ fields: [String: String]) -> String {
        var parts = URLComponents()
        parts.queryItems = fields.sorted { $0.key < $1.key }.map { URLQueryItem(name: $0, value: $1) }
        // In a form a plus is a space.
        return "\(path)?\((parts.percentEncodedQuery ?? "").replacing("+", with: "%2B"))"
    }

    /// The fields of a query, or of a form's body.
    static func fields(in text: String) -> [String: String] {
        // Not by `URLComponents`, which refuses the braces that browsers leave in a query.
        let pairs = text.replacing("+", with: " ").split(separator: "&").map { field in
            field.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map {
                $0.removingPercentEncoding ?? String($0)
            }
        }
        return Dictionary(pairs.map { ($0[0], $0.dropFirst().first ?? "") }) { $1 }
    }

    static func number(_ number: Int) -> String { number.formatted(.number.locale(locale)) }

    static func size(_ bytes: Value?) -> String {
        bytes?.numericDouble.map { InspectionText.size(UInt64(max(0, $0))) } ?? "–"
    }
}
