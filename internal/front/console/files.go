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
)

//go:embed pages style.css script.js icon.svg
var files embed.FS

// asset is a file that pages refer to.
type asset struct {
	address string // with a hash of the content, so that browsers may keep it
	kind    string
	hash    string
	content []byte
}

func (a asset) serve(w http.ResponseWriter, r *http.Request) {
	if r.URL.RawQuery == a.hash { // otherwise a node of another release has made the page
		w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	}
	w.Header().Set("Content-Type", a.kind)
	_, _ = w.Write(a.content) // the browser may have gone away
}

// readFiles reads the templates and the files that pages refer to.
func (c *Console) readFiles() error {
	c.assets, c.templates = map[string]asset{}, map[string]*template.Template{}
	for name, kind := range map[string]string{"style.css": "text/css; charset=utf-8", "script.js": "text/javascript; charset=utf-8", "icon.svg": "image/svg+xml"} {
		content, err := files.ReadFile(name)
		if err != nil {
			return err
		}
		sum := sha256.Sum256(content)
		hash := hex.EncodeToString(sum[:6])
		c.assets["/"+name] = asset{address: Path + "/" + name + "?" + hash, kind: kind, hash: hash, content: content}
	}
	names, err := files.ReadDir("pages")
	if err != nil {
		return err
	}
	for _, f := range names {
		t, err := template.New("layout.html").Funcs(c.functions()).ParseFS(files, "pages/layout.html", "pages/parts.html", "pages/"+f.Name())
		if err != nil {
			return err
		}
		c.templates[strings.TrimSuffix(f.Name(), path.Ext(f.Name()))] = t
	}
	return nil
}

// functions are those of the templates.
func (c *Console) functions() template.FuncMap {
	return template.FuncMap{
		"when":     when,                                                         // a time in UTC, which the script moves to the reader's zone
		"ago":      func(t time.Time) string { return distance(t, c.cfg.Now()) }, // how far away a time is
		"markdown": markdown,
		"list":     list, // names in words
	}
}

func when(t time.Time) template.HTML {
	return template.HTML(`<time datetime="` + t.UTC().Format(time.RFC3339) + `">` + clockText(t) + `</time>`)
}

// plain returns a text as a part of a page.
func plain(text string) template.HTML { return template.HTML(template.HTMLEscapeString(text)) }

func clockText(t time.Time) string { return t.UTC().Format("2 Jan 2006, 15:04:05 UTC") }

// distance describes how far a time is from now.
func distance(t, now time.Time) string {
	d := now.Sub(t)
	format := "%s ago"
	if d < 0 {
		d, format = -d, "in %s"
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

// list joins names: a, b and c.
func list(names []string) string {
	if n := len(names); n > 1 {
		return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
	}
	return strings.Join(names, "")
}

// sentence makes a sentence of a message.
func sentence(message string) string {
	first, size := utf8.DecodeRuneInString(message)
	return string(unicode.ToUpper(first)) + strings.TrimSuffix(message[size:], ".") + "."
}
