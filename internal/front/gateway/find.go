package gateway

import (
	"bytes"
	"compress/zlib"
	"encoding/base64"
	"encoding/json"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Limits of a search. A request that exceeds one is rejected.
const (
	maxTokens     = 8        // JWTs in one request
	maxLookalikes = 32       // substrings of one value that only look like the start of a JWT
	maxInflated   = 64 << 10 // decompressed bytes in one request
)

const (
	minTokenLength  = 60 // shorter text cannot be a signed JWT, whose signature alone has at least 43 characters
	maxBase64Layers = 2  // how many nested base64 encodings are decoded; Rails and gorilla/securecookie use two
	maxEscapeLayers = 3  // how often text is unescaped; JSON in a quoted, URL-encoded cookie needs three passes
)

// tokenSearch finds the JWTs in the header values of one request. Applications differ in where they look: some take
// everything after a space, others skip len("Bearer ") characters. So the search looks at every offset for a JWT
// header, which is a base64 JSON object with "alg". A client cannot alter that header without breaking the signature.
type tokenSearch struct {
	tokens        []foundToken
	mustReject    bool // a value has an obfuscated token (see [hasDamagedToken]), or exceeds a limit
	inflatedBytes int  // bytes decompressed so far
	lenient       bool // find only intact tokens, however many
}

// foundToken is a JWT that a search has found.
type foundToken struct {
	raw      string
	inBase64 bool // the token was found by decoding base64, as in an encoded session cookie
}

// scan searches text for tokens. wraps is the number of base64 layers that were decoded to get text.
func (s *tokenSearch) scan(text string, wraps int) {
	for range maxEscapeLayers {
		text = unescape(text)
	}
	if s.lenient {
		s.scanWords(text, wraps)
		return
	}

	rest := s.extractTokens(text, wraps > 0)
	if s.mustReject || len(rest) < minTokenLength {
		return
	}

	// The remaining text may hide more tokens, obfuscated or encoded in base64.
	s.mustReject = hasDamagedToken(rest)
	if wraps == maxBase64Layers {
		return
	}
	for run := range strings.FieldsFuncSeq(rest, notBase64) {
		s.scanBase64(run, wraps+1)
	}

	// Some base64 decoders skip invalid characters, so search the text again without them. No framework writes such
	// characters, so a token that only this second search finds was hidden on purpose, and the request is rejected.
	if joined := strings.Map(onlyBase64, rest); len(joined) < len(rest) {
		second := tokenSearch{inflatedBytes: s.inflatedBytes}
		second.scanBase64(joined, wraps+1)
		for _, t := range second.tokens {
			known := slices.ContainsFunc(s.tokens, func(k foundToken) bool { return strings.HasPrefix(t.raw, k.raw) })
			s.mustReject = s.mustReject || !known
		}
		s.mustReject = s.mustReject || second.mustReject
		s.inflatedBytes = second.inflatedBytes
	}
}

// scanWords is the lenient search. It applies the limits to each run of base64 and dots alone, so that nothing around a
// token can hide it.
func (s *tokenSearch) scanWords(text string, wraps int) {
	for len(text) >= minTokenLength {
		word := text[:wordLength(text)]
		text = text[min(len(word)+1, len(text)):]
		if len(word) < minTokenLength {
			continue
		}

		var one tokenSearch
		one.extractTokens(word, wraps > 0)
		s.tokens = append(s.tokens, one.tokens...)
		if one.tokens == nil && wraps < maxBase64Layers {
			for run := range strings.SplitSeq(word, ".") {
				s.scanBase64(run, wraps+1)
			}
		}
	}
}

// extractTokens appends to s.tokens the tokens that appear literally in text, and returns text without their headers
// and payloads. An encrypted token (JWE) cannot be checked, and is only removed. inBase64 says that text was decoded
// from base64.
func (s *tokenSearch) extractTokens(text string, inBase64 bool) (rest string) {
	// Invariant: text[:taken] has been processed, and the parts of it to keep have been appended to rest.
	lookalikes := 0
	taken := 0
	for at := 0; at+3 <= len(text) && !s.mustReject; at++ {
		if text[at] != 'e' || !encodesJSONObjectStart(text[at+1], text[at+2]) {
			continue
		}

		// A JSON object in base64 starts here. Find out whether it is the header of a token, and where the text to
		// remove ends.
		run := text[at : at+wordLength(text[at:])]
		parts := strings.SplitN(run, ".", 5)
		signed, encrypted := classifyJWTHeader(parts[0])
		end := at + len(run)
		switch {
		// A JWT has three segments. Ignore a fourth: frameworks append the signature of a cookie after a dot.
		case signed:
			s.tokens = append(s.tokens, foundToken{strings.Join(parts[:min(3, len(parts))], "."), inBase64})
			end = at + len(strings.Join(parts[:min(2, len(parts))], "."))
		case encrypted && len(parts) == 5:
			lookalikes++
		default:
			lookalikes++
			end = taken // remove nothing
		}

		if end > taken {
			rest = rest + text[taken:max(at, taken)] + pieceSeparator
			taken = end
			if signed && len(parts) > 2 {
				// Keep the signature, but as a separate piece. Joined with the text after it, its random characters
				// could cause a false positive in [hasDamagedToken].
				taken += len(".") + len(parts[2])
				rest += text[end:taken] + pieceSeparator
			}
		}

		if signed { // skip only the header: the payload may itself be the header of another token
			at += len(parts[0])
		}
		s.mustReject = len(s.tokens) > maxTokens || lookalikes > maxLookalikes
	}
	return rest + text[taken:]
}

// scanBase64 decodes a run of base64 characters and searches the result. It tries all four alignments, because a prefix
// such as "base64-" hides where the encoding starts.
func (s *tokenSearch) scanBase64(run string, wraps int) {
	if len(run) < minTokenLength {
		return
	}

	text := toURLAlphabet(run)
	buf := make([]byte, 0, len(text))
	for skip := 0; skip < 4 && len(text)-skip >= minTokenLength && !s.mustReject; skip++ {
		b := appendDecoded(buf, text[skip:])
		if b[0] == 0x78 { // the first byte of zlib, with which Flask and Django compress their cookies
			b = append(b, s.inflate(b)...)
		}

		// Search only runs of valid UTF-8. Random bytes would occasionally look like an obfuscated token.
		for len(b) >= minTokenLength && !s.mustReject {
			end := lastStrayByte(b[:minTokenLength])
			if end < 0 {
				end = validLength(b)
			}
			if end >= minTokenLength {
				s.scan(string(b[:end]), wraps)
			}
			b = b[min(end+1, len(b)):]
		}
	}
}

// lastStrayByte returns the index of the last UTF-8 continuation byte that follows an ASCII character, or -1. No valid
// text includes such a byte, and every eighth random byte is one. So the search skips most of a random value unread.
func lastStrayByte(b []byte) int {
	for i := len(b) - 1; i > 0; i-- {
		if b[i]&0xc0|b[i-1]>>7 == 0x80 {
			return i
		}
	}
	return -1
}

// validLength returns the length of the longest prefix of b that is valid UTF-8.
func validLength(b []byte) (n int) {
	for n < len(b) {
		r, size := utf8.DecodeRune(b[n:])
		if r == utf8.RuneError && size == 1 {
			break
		}
		n += size
	}
	return n
}

// inflate decompresses zlib data. It returns nil if b has no zlib header.
func (s *tokenSearch) inflate(b []byte) []byte {
	r, err := zlib.NewReader(bytes.NewReader(b))
	if err != nil {
		return nil
	}

	text, _ := io.ReadAll(io.LimitReader(r, int64(maxInflated-s.inflatedBytes+1))) // partial output is searched too
	s.inflatedBytes += len(text)
	if s.inflatedBytes > maxInflated {
		s.mustReject = true
	}
	return text
}

// notBase64 reports whether r is in neither the standard nor the URL-safe base64 alphabet.
func notBase64(r rune) bool { return r >= utf8.RuneSelf || !isBase64URLChar(r) && r != '+' && r != '/' }

// inWord holds the characters of base64, and the dot. Comparisons would be mispredicted for a random value.
var inWord = func() (table [256]bool) {
	for c := range table {
		table[c] = c == '.' || !notBase64(rune(c))
	}
	return table
}()

// wordLength returns the length of the run of base64 and dots at the start of text.
func wordLength(text string) (n int) {
	for n < len(text) && inWord[text[n]] {
		n++
	}
	return n
}

// onlyBase64 is a mapping for [strings.Map] that drops all characters but those of base64.
func onlyBase64(r rune) rune {
	if notBase64(r) {
		return -1
	}
	return r
}

// toURLAlphabet converts base64 in the standard or the URL-safe alphabet to the latter.
func toURLAlphabet(run string) []byte {
	text := []byte(run)
	for i, c := range text {
		switch c {
		case '+':
			text[i] = '-'
		case '/':
			text[i] = '_'
		}
	}
	return text
}

// appendDecoded decodes unpadded base64 in the URL-safe alphabet. text must have no other characters.
func appendDecoded(b, text []byte) []byte {
	if len(text)%4 == 1 { // a single trailing character encodes no whole byte
		text = text[:len(text)-1]
	}
	b, _ = base64.RawURLEncoding.AppendDecode(b, text) // the length and all characters are valid
	return b
}

// encodesJSONObjectStart reports whether the base64 characters 'e', second and third encode the start of a JSON object:
// a brace, followed by a quote or white space.
func encodesJSONObjectStart(second, third byte) bool {
	return second == 'y' && ('I' <= third && third <= 'L' || 'A' <= third && third <= 'D') ||
		second == 'w' && ('k' <= third && third <= 'r' || '0' <= third && third <= '3')
}

// classifyJWTHeader reports whether run is the base64 header of a signed token (JWS) or of an encrypted one (JWE).
func classifyJWTHeader(run string) (signed, encrypted bool) {
	b := appendDecoded(nil, toURLAlphabet(run))
	var header struct{ Alg, Enc json.RawMessage }
	if !bytes.Contains(b, []byte("alg")) || json.Unmarshal(b, &header) != nil || header.Alg == nil {
		return false, false
	}
	return header.Enc == nil, header.Enc != nil
}

// unescape decodes one layer of the escape sequences of URLs, of JSON, and of quoted cookies (RFC 2109). Parsers
// disagree about a backslash before a letter, so that is not decoded, and a token that contains one is rejected as
// damaged.
func unescape(text string) string {
	if !strings.Contains(text, "%") && !strings.Contains(text, `\`) {
		return text
	}

	b := make([]byte, 0, len(text))
	for text != "" {
		size := 0
		for size < len(text) && text[size] != '%' && text[size] != '\\' {
			size++
		}
		if size > 0 {
			b = append(b, text[:size]...)
		} else if c, ok := escapedNumber(text, "%", 2, 16); ok {
			b, size = append(b, byte(c)), 3
		} else if c, ok := escapedNumber(text, `\u`, 4, 16); ok {
			b, size = utf8.AppendRune(b, c), 6
		} else if c, ok := escapedNumber(text, `\`, 3, 8); ok {
			b, size = utf8.AppendRune(b, c), 4
		} else if text[0] == '\\' && len(text) > 1 && (text[1]|0x20 < 'a' || text[1]|0x20 > 'z') {
			b, size = append(b, text[1]), 2
		} else {
			b, size = append(b, text[0]), 1
		}
		text = text[size:]
	}
	return string(b)
}

// escapedNumber parses the start of text as prefix, followed by so many digits.
func escapedNumber(text, prefix string, digits, base int) (rune, bool) {
	if text[0] != prefix[0] || !strings.HasPrefix(text, prefix) || len(text) < len(prefix)+digits {
		return 0, false
	}
	n, err := strconv.ParseUint(text[len(prefix):][:digits], base, 16)
	return rune(n), err == nil
}
