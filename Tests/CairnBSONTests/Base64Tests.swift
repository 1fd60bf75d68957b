import CairnBSON
import Testing

struct Base64Tests {
    /// RFC 4648, section 10.
    @Test(arguments: [("", ""), ("f", "Zg=="), ("fo", "Zm8="), ("foo", "Zm9v"), ("foob", "Zm9vYg==")])
    func theExamplesOfTheStandardGoBothWays(plain: String, text: String) {
        #expect(Base64.encode(ArraySlice(plain.utf8)) == text)
        #expect(Base64.decode(BSONString(text)) == Array(plain.utf8))
    }

    @Test(arguments: [("Zg", "f"), ("Zg=", "f"), ("Zh==", "f"), ("Zm9", "fo"), ("Zm9v==", "foo"), ("==", "")])
    func paddingAndUnusedBitsMeanNothing(text: String, plain: String) {
        #expect(Base64.decode(BSONString(text)) == Array(plain.utf8))
    }

    @Test(arguments: [
        "Z", "Z===", "Zg===", "Zg=g", "Zg==Zg==", "=Zm8", "Zm 9", "Zm9\n", "Zm9v\r\n", "Zm-_", "Zm\0v", "Zmé",
    ])
    func otherTextIsRefused(text: String) { #expect(Base64.decode(BSONString(text)) == nil) }
}
