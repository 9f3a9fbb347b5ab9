package console

import (
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"html/template"
	"net/http"
	"path"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/revokd/revokd/internal/revocation"
)

//go:embed pages style.css script.js icon.svg
var files embed.FS

// asset is a static file, such as the style sheet.
type asset struct {
	url         string // URL with a hash of the content, so that browsers can cache it for good
	contentType string
	hash        string
	content     []byte
}

func (a asset) serve(w http.ResponseWriter, r *http.Request) {
	// Allow caching only if the URL has this file's hash. During an upgrade, a browser may ask for another release's
	// version.
	if r.URL.RawQuery == a.hash {
		w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	}
	w.Header().Set("Content-Type", a.contentType)
	_, _ = w.Write(a.content) // fails only if the browser has disconnected
}

// loadTemplatesAndAssets reads the templates and the files that pages refer to.
func (c *Console) loadTemplatesAndAssets() error {
	c.assets = map[string]asset{}
	c.templates = map[string]*template.Template{}
	for name, kind := range map[string]string{"style.css": "text/css; charset=utf-8", "script.js": "text/javascript; charset=utf-8", "icon.svg": "image/svg+xml"} {
		content, err := files.ReadFile(name)
		if err != nil {
			return err
		}
		sum := sha256.Sum256(content)
		hash := hex.EncodeToString(sum[:6])
		c.assets["/"+name] = asset{url: Path + "/" + name + "?" + hash, contentType: kind, hash: hash, content: content}
	}

	names, err := files.ReadDir("pages")
	if err != nil {
		return err
	}
	layout, err := template.New("layout.html").Funcs(c.templateFuncs()).
		ParseFS(files, "pages/layout.html", "pages/parts.html")
	if err != nil {
		return err
	}
	for _, f := range names {
		t, err := template.Must(layout.Clone()).ParseFS(files, "pages/"+f.Name()) // Clone fails only after an Execute
		if err != nil {
			return err
		}
		c.templates[strings.TrimSuffix(f.Name(), path.Ext(f.Name()))] = t
	}
	return nil
}

// templateFuncs returns the functions that templates can call.
func (c *Console) templateFuncs() template.FuncMap {
	return template.FuncMap{
		// The time is rendered in UTC, and script.js converts it to local time.
		"when": timeElement,
		"ago":  func(t time.Time) string { return relativeTime(t, c.cfg.Now()) }, // relative to now
		"endless": func(t time.Time) bool {
			return !t.IsZero() && revocation.Endless(uint32(t.Unix()), c.cfg.Now().UnixMilli())
		},
		"markdown": codeSpansToHTML,
		"list":     joinWithAnd,
	}
}

func timeElement(t time.Time) template.HTML {
	return template.HTML(`<time datetime="` + t.UTC().Format(time.RFC3339) + `">` + formatUTC(t) + `</time>`)
}

// escapeHTML escapes a string for HTML.
func escapeHTML(text string) template.HTML { return template.HTML(template.HTMLEscapeString(text)) }

func formatUTC(t time.Time) string { return t.UTC().Format("2 Jan 2006, 15:04:05 UTC") }

// relativeTime formats a time relative to now, such as "3 hours ago" or "in 2 days".
func relativeTime(t, now time.Time) string {
	d := now.Sub(t)
	format := "%s ago"
	if d < 0 {
		d = -d
		format = "in %s"
	}

	for _, unit := range []struct {
		length time.Duration
		name   string
	}{{24 * time.Hour, "day"}, {time.Hour, "hour"}, {time.Minute, "minute"}, {time.Second, "second"}} {
		if n := int64((d + unit.length/2) / unit.length); n > 1 || n == 1 && d > unit.length/10*9 {
			if n > 1 {
				unit.name += "s"
			}
			return fmt.Sprintf(format, fmt.Sprintf("%d %s", n, unit.name))
		}
	}
	return "just now"
}

// joinWithAnd joins names as in "a, b and c".
func joinWithAnd(names []string) string {
	if n := len(names); n > 1 {
		return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
	}
	return strings.Join(names, "")
}

// asSentence capitalizes a message and ends it with a period.
func asSentence(message string) string {
	first, size := utf8.DecodeRuneInString(message)
	return string(unicode.ToUpper(first)) + strings.TrimSuffix(message[size:], ".") + "."
}
