package gateway

import (
	"bytes"
	"compress/zlib"
	"encoding/base64"
	"encoding/json"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Limits of a search. A text beyond one of them is refused.
const (
	maxTokens     = 8        // in one request
	maxLookalikes = 32       // false beginnings of a header in one text
	maxInflated   = 64 << 10 // bytes of the compressed values of one request
)

const (
	shortestToken = 60 // with a signature; it alone has 43 characters
	maxWraps      = 2  // Rails and gorilla/securecookie use base64 twice
	maxEscapes    = 3  // JSON in a quoted cookie, which is escaped as a URL
)

// search finds the JWTs in the texts of one request. Applications differ in where they look: some take the text behind
// a blank, and others all from the eighth character on. So the search looks everywhere for the part that only the
// issuer can change: a header in base64 that is a JSON object with alg.
type search struct {
	tokens   []found
	refused  bool // a text has a damaged token, or is beyond a limit
	inflated int
}

type found struct {
	raw     string
	wrapped bool // the token was inside base64
}

// in searches a text that stood in so many layers of base64.
func (s *search) in(text string, wraps int) {
	for range maxEscapes {
		text = unescape(text)
	}
	rest := s.take(text, wraps > 0)
	if s.refused || len(rest) < shortestToken {
		return
	}
	if s.refused = damaged(rest); wraps == maxWraps {
		return
	}
	for run := range strings.FieldsFuncSeq(rest, notBase64) {
		s.unwrap(run, wraps+1)
	}
	// Lenient decoders skip foreign characters. No framework writes these, so a token that needs that is damaged.
	if joined := strings.Map(onlyBase64, rest); len(joined) < len(rest) {
		lenient := search{inflated: s.inflated}
		lenient.unwrap(joined, wraps+1)
		for _, t := range lenient.tokens {
			known := slices.ContainsFunc(s.tokens, func(k found) bool { return strings.HasPrefix(t.raw, k.raw) })
			s.refused = s.refused || !known
		}
		s.refused, s.inflated = s.refused || lenient.refused, lenient.inflated
	}
}

// take notes the tokens that stand in a text as they are, and returns the text without their headers and payloads. An
// encrypted token cannot be judged, and is only left out.
func (s *search) take(text string, wrapped bool) (rest string) {
	lookalikes, taken := 0, 0
	for at := 0; at+3 <= len(text) && !s.refused; at++ {
		if text[at] != 'e' || !opensObject(text[at+1], text[at+2]) {
			continue
		}
		run := text[at:]
		if end := strings.IndexFunc(run, func(r rune) bool { return r != '.' && notBase64(r) }); end >= 0 {
			run = run[:end]
		}
		parts := strings.SplitN(run, ".", 5)
		signed, encrypted := readHeader(parts[0])
		end := at + len(run)
		switch {
		case signed: // a fourth part is the signature of a cookie
			s.tokens = append(s.tokens, found{strings.Join(parts[:min(3, len(parts))], "."), wrapped})
			end = at + len(strings.Join(parts[:min(2, len(parts))], "."))
		case encrypted && len(parts) == 5:
			lookalikes++
		default:
			lookalikes++
			end = taken
		}
		if end > taken {
			rest, taken = rest+text[taken:max(at, taken)]+apart, end
			if signed && len(parts) > 2 { // a long signature has most marks of a damaged token by chance
				taken += len(".") + len(parts[2])
				rest += text[end:taken] + apart
			}
		}
		if signed { // the payload is searched too, because it may be the header of another token
			at += len(parts[0])
		}
		s.refused = len(s.tokens) > maxTokens || lookalikes > maxLookalikes
	}
	return rest + text[taken:]
}

// unwrap searches what a run of base64 stands for. A prefix such as "base64-" hides where its groups of four begin.
func (s *search) unwrap(run string, wraps int) {
	for skip := 0; skip < 4 && len(run)-skip >= shortestToken && !s.refused; skip++ {
		b := decode(run[skip:])
		if b[0] == 0x78 { // the first byte of zlib, with which Flask and Django compress their cookies
			b = append(b, s.inflate(b)...)
		}
		// Only text is searched. Random bytes would look like a damaged token now and then.
		for len(b) >= shortestToken && !s.refused {
			end := 0
			for end < len(b) {
				r, size := utf8.DecodeRune(b[end:])
				if r == utf8.RuneError && size == 1 {
					break
				}
				end += size
			}
			if end >= shortestToken {
				s.in(string(b[:end]), wraps)
			}
			b = b[min(end+1, len(b)):]
		}
	}
}

func (s *search) inflate(b []byte) []byte {
	r, err := zlib.NewReader(bytes.NewReader(b))
	if err != nil {
		return nil
	}
	text, _ := io.ReadAll(io.LimitReader(r, int64(maxInflated-s.inflated+1))) // what precedes an error is searched
	if s.inflated += len(text); s.inflated > maxInflated {
		s.refused = true
	}
	return text
}

// notBase64 reports whether a character is in neither alphabet of base64.
func notBase64(r rune) bool { return r >= utf8.RuneSelf || !inName(r) && r != '+' && r != '/' }

func onlyBase64(r rune) rune {
	if notBase64(r) {
		return -1
	}
	return r
}

var urlAlphabet = strings.NewReplacer("+", "-", "/", "_")

// decode decodes a run of base64 in either alphabet.
func decode(run string) []byte {
	if len(run)%4 == 1 {
		run = run[:len(run)-1]
	}
	b, _ := base64.RawURLEncoding.DecodeString(urlAlphabet.Replace(run)) // the length and all characters are valid
	return b
}

// opensObject reports whether "e" and two more characters of base64 stand for a brace and a quote, or white space.
func opensObject(second, third byte) bool {
	return second == 'y' && ('I' <= third && third <= 'L' || 'A' <= third && third <= 'D') ||
		second == 'w' && ('k' <= third && third <= 'r' || '0' <= third && third <= '3')
}

// readHeader says which kind of token has this header, if any.
func readHeader(run string) (signed, encrypted bool) {
	b := decode(run)
	var header struct{ Alg, Enc json.RawMessage }
	if !bytes.Contains(b, []byte("alg")) || json.Unmarshal(b, &header) != nil || header.Alg == nil {
		return false, false
	}
	return header.Enc == nil, header.Enc != nil
}

// escaped matches a character in the notation of URLs, of JSON, or of quoted cookies (RFC 2109). Readers disagree about
// a backslash before a letter, so it stays, and damages a token.
var escaped = regexp.MustCompile(`%[0-9a-fA-F]{2}|\\u[0-9a-fA-F]{4}|\\[0-7]{3}|\\[^a-zA-Z]`)

func unescape(text string) string {
	if !strings.Contains(text, "%") && !strings.Contains(text, `\`) {
		return text
	}
	return escaped.ReplaceAllStringFunc(text, func(e string) string {
		var c uint64 // the expression has checked the digits
		switch {
		case e[0] == '%':
			c, _ = strconv.ParseUint(e[1:], 16, 8)
			return string([]byte{byte(c)})
		case e[1] == 'u':
			c, _ = strconv.ParseUint(e[2:], 16, 16)
		case '0' <= e[1] && e[1] <= '7' && len(e) > 2:
			c, _ = strconv.ParseUint(e[1:], 8, 16)
		default:
			return e[1:]
		}
		return string(rune(c))
	})
}
