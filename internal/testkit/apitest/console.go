package apitest

import (
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
	"time"
)

// Person simulates a user of the web console, with a browser that keeps cookies.
type Person struct {
	*Fixture
	HTTP *http.Client
}

// Person returns a console user with an empty cookie jar.
func (f *Fixture) Person() *Person {
	f.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		f.Fatal(err)
	}
	return &Person{f, &http.Client{Transport: f.HTTP.Transport, Jar: jar, Timeout: 20 * time.Second}}
}

// Visit requests a console page, and returns the page after any redirects. If there are fields, which alternate names
// and values, it posts them as a form.
func (p *Person) Visit(path string, fields ...string) (status int, page string) {
	p.Helper()
	form := url.Values{}
	for i := 0; i < len(fields); i += 2 {
		if fields[i] != "claim" { // the only field that a form has several times
			form.Del(fields[i])
		}
		form.Add(fields[i], fields[i+1])
	}

	var res *http.Response
	var err error
	if fields == nil {
		res, err = p.HTTP.Get(p.URL + "/console" + path)
	} else {
		res, err = p.HTTP.PostForm(p.URL+"/console"+path, form)
	}
	if err != nil {
		p.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		p.Fatal(err)
	}

	// No page may show a JWT, which begins with "eyJ", and every page must have the security headers.
	if text := string(b); strings.Contains(text, "eyJ") || strings.Contains(res.Request.URL.String(), "eyJ") {
		p.Errorf("the page or URL of %s has a JWT, want none", path)
	}
	if policy := res.Header.Get("Content-Security-Policy"); !strings.Contains(policy, "default-src 'none'") || res.Header.Get("Cache-Control") != "no-store" {
		p.Errorf("%s has the headers %v, want default-src 'none' and no-store", path, res.Header)
	}
	return res.StatusCode, html.UnescapeString(string(b))
}

// Says returns a function that checks the status of a page and the strings that it must contain.
func (p *Person) Says(status int, page string) func(want int, texts ...string) {
	return func(want int, texts ...string) {
		p.Helper()
		if status != want {
			p.Errorf("status %d, want %d:\n%s", status, want, page)
		}
		for _, text := range texts {
			if !strings.Contains(page, text) {
				p.Errorf("want the text %q in the page:\n%s", text, page)
			}
		}
	}
}

// Field returns the value of a hidden field.
func (p *Person) Field(page, name string) string {
	p.Helper()
	m := regexp.MustCompile(`name="` + name + `" value="([^"]*)"`).FindStringSubmatch(page)
	if m == nil {
		p.Fatalf("want a field %s in the page:\n%s", name, page)
	}
	return m[1]
}

// Act submits an action twice: once for its preview, and once to carry it out. It returns the second page.
func (p *Person) Act(page, name string, fields ...string) (status int, text string) {
	p.Helper()
	status, plan := p.Visit("/act", append([]string{"subject", p.Field(page, "subject"), "act", name}, fields...)...)
	p.Says(status, plan)(200)
	return p.Visit("/act", append([]string{"subject", p.Field(plan, "subject"), "act", name, "once", p.Field(plan, "once")}, fields...)...)
}

var (
	formPattern  = regexp.MustCompile(`(?s)<form [^>]*action="/console([^"]*)"[^>]*>.*?</form>`)
	inputPattern = regexp.MustCompile(`<input type="hidden" name="([^"]+)" value="([^"]*)"`)
)

// Press submits the first form that has a button with this label, as a browser does.
func (p *Person) Press(page, button string, fields ...string) string {
	p.Helper()
	pressed := regexp.MustCompile(`<button(?: name="(\w+)" value="(\w+)")?[^>]*>` + regexp.QuoteMeta(button) + `</button>`)
	for _, form := range formPattern.FindAllStringSubmatch(page, -1) {
		b := pressed.FindStringSubmatch(form[0])
		if b == nil {
			continue
		}

		values := url.Values{b[1]: {b[2]}}
		for _, input := range inputPattern.FindAllStringSubmatch(form[0], -1) {
			values.Add(input[1], input[2])
		}
		var all []string
		for name, list := range values {
			for _, value := range list {
				all = append(all, name, value)
			}
		}

		_, next := p.Visit(form[1], append(all, fields...)...)
		return next
	}
	p.Fatalf("want a button %q in the page:\n%s", button, page)
	return ""
}

// Perform presses a button, and confirms the action on the preview page.
func (p *Person) Perform(page, button string, fields ...string) string {
	p.Helper()
	page = p.Press(p.Press(page, button, fields...), button, "sure", "yes", "comment", "ticket 7")
	if strings.Contains(page, "Yes, take it back") {
		page = p.Press(page, "Yes, take it back")
	}
	return page
}

// LookUpUser returns the lookup page of user 42.
func (p *Person) LookUpUser(fields ...string) string {
	p.Helper()
	_, page := p.Visit("/", append([]string{"kind", "user", "text", "42"}, fields...)...)
	return page
}

var tagPattern = regexp.MustCompile(`<[^>]*>`)

// Reads checks the heading and the text of a page.
func (p *Person) Reads(page, heading string, texts ...string) {
	p.Helper()
	text := tagPattern.ReplaceAllString(page, "")
	if !strings.Contains(page, "<h1>"+heading+"</h1>") {
		p.Errorf("want the heading %q in the page:\n%s", heading, text)
	}
	for _, want := range texts {
		if !strings.Contains(text, want) {
			p.Errorf("want the text %q in the page:\n%s", want, text)
		}
	}
}
