package docs

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/revokd/revokd/internal/access"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

func readPage(t *testing.T, page string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", page))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

var codeSpan = regexp.MustCompile("`([^`\n]+)`")

// firstColumn returns what stands between backquotes in the first column of the tables of a text, sorted.
func firstColumn(text string) []string {
	var names []string
	for line := range strings.Lines(text) {
		if row, ok := strings.CutPrefix(line, "|"); ok {
			column, _, _ := strings.Cut(row, "|")
			for _, m := range codeSpan.FindAllStringSubmatch(column, -1) {
				names = append(names, m[1])
			}
		}
	}
	slices.Sort(names)
	return names
}

// sameNames reports the names that only the page has, or only the source.
func sameNames(t *testing.T, page string, rows, source []string) {
	t.Helper()
	for _, name := range source {
		if !slices.Contains(rows, name) {
			t.Errorf("%s has no row for %s", page, name)
		}
	}
	for _, name := range rows {
		if !slices.Contains(source, name) {
			t.Errorf("%s has a row for %s, which does not exist", page, name)
		}
	}
}

// The manual has a row for each field of an entry in the credentials file, and no others.
func TestFieldsOfCredentials(t *testing.T) {
	const page = "docs/operations/security.md"
	_, section, _ := strings.Cut(readPage(t, page), "\n## Credentials\n")
	section, _, _ = strings.Cut(section, "\n## ")

	var fields []string
	for _, f := range reflect.VisibleFields(reflect.TypeFor[access.TokenEntry]()) {
		if name, _, _ := strings.Cut(f.Tag.Get("yaml"), ","); name != "" {
			fields = append(fields, name)
		}
	}
	if len(fields) == 0 {
		t.Fatal("an entry has no fields: the test reads nothing")
	}
	sameNames(t, page, firstColumn(section), fields)
}

// apiTables lists the methods of some services, with the messages and enums that they use.
type apiTables struct {
	methods, messages, enums strings.Builder

	seen  map[protoreflect.FullName]bool
	names map[string]bool // of fields, in JSON, and of values of enums
}

var (
	apiFile           = revokdv1.File_revokd_v1_revokd_proto
	revocationService = apiFile.Services().ByName("RevocationService")
	devService        = apiFile.Services().ByName("DevService")
	clusterService    = revokdv1.File_revokd_v1_cluster_proto.Services().ByName("ClusterService")
)

func newAPITables(services ...protoreflect.ServiceDescriptor) *apiTables {
	a := &apiTables{seen: map[protoreflect.FullName]bool{}, names: map[string]bool{}}
	for _, service := range services {
		for i := range service.Methods().Len() {
			m := service.Methods().Get(i)
			fmt.Fprintf(&a.methods, "| `%s/%s` | %s | %s |\n", service.Name(), m.Name(), m.Input().Name(), m.Output().Name())
			a.addMessage(m.Input())
			a.addMessage(m.Output())
		}
	}
	a.addMessage(apiFile.Messages().ByName("Confirmation")) // only errors have it
	return a
}

func (a *apiTables) addMessage(m protoreflect.MessageDescriptor) {
	if a.seen[m.FullName()] || m.ParentFile().Package() != "revokd.v1" || m.IsMapEntry() {
		return
	}
	a.seen[m.FullName()] = true

	var cells []string
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		a.names[f.JSONName()] = true
		cells = append(cells, fmt.Sprintf("`%s`:%s", f.JSONName(), typeOfField(f)))
	}
	if len(cells) > 0 {
		fmt.Fprintf(&a.messages, "| %s | %s |\n", m.Name(), strings.Join(cells, ", "))
	}

	for i := range m.Fields().Len() {
		switch f := m.Fields().Get(i); {
		case f.Message() != nil:
			a.addMessage(f.Message())
		case f.Enum() != nil:
			a.addEnum(f.Enum())
		}
	}
}

func (a *apiTables) addEnum(e protoreflect.EnumDescriptor) {
	if a.seen[e.FullName()] {
		return
	}
	a.seen[e.FullName()] = true
	var cells []string
	for i := 1; i < e.Values().Len(); i++ { // the first value means that the field is not set
		name := string(e.Values().Get(i).Name())
		a.names[name] = true
		cells = append(cells, "`"+name+"`")
	}
	fmt.Fprintf(&a.enums, "| %s | %s |\n", e.Name(), strings.Join(cells, ", "))
}

func typeOfField(f protoreflect.FieldDescriptor) string {
	name := f.Kind().String()
	switch {
	case f.IsMap():
		return "{" + typeOfField(f.MapValue()) + "}"
	case f.Message() != nil:
		name = string(f.Message().Name())
	case f.Enum() != nil:
		name = string(f.Enum().Name())
	}
	if f.IsList() {
		return name + "[]"
	}
	return name
}

// TestFieldsOfTheAPI compares the tables of docs/api/fields.md with the proto files. With -update it writes them.
func TestFieldsOfTheAPI(t *testing.T) {
	const (
		page = "docs/api/fields.md"
		mark = "<!-- the rest is made by go test ./test/docs -run TestFieldsOfTheAPI -update -->\n"
	)
	a := newAPITables(revocationService, devService)
	have := readPage(t, page)
	head, _, _ := strings.Cut(have, mark)
	want := head + mark +
		"\n## Methods\n\n| POST to `/revokd.v1.` | Request | Answer |\n|---|---|---|\n" + a.methods.String() +
		"\n## Messages\n\n| Message | Fields |\n|---|---|\n" + a.messages.String() +
		"\n## Enums\n\n| Enum | Values |\n|---|---|\n" + a.enums.String()

	switch {
	case have == want:
	case *updateDocs:
		if err := os.WriteFile(filepath.Join("..", "..", page), []byte(want), 0o644); err != nil {
			t.Error(err)
		}
	default:
		t.Errorf("%s differs from the proto files: go test ./test/docs -run TestFieldsOfTheAPI -update", page)
	}
}

// apiName matches what can only be a field or a value of an enum: camelCase, or capitals with an underscore.
var apiName = regexp.MustCompile(`^(?:[a-z]+(?:[A-Z][a-z0-9]+)+|[A-Z]+(?:_[A-Z]+)+)$`)

// TestFieldsInDocuments finds fields and values in the prose about the API that the proto files do not have.
func TestFieldsInDocuments(t *testing.T) {
	known := maps.Clone(newAPITables(revocationService, devService, clusterService).names)
	// These are no names of the API: claims of frameworks, a field of Keycloak, and a cookie chunk of ASP.NET.
	const claims = "userId userName sessionId sessionHandle clientId tenantId tId orgId organizationId"
	const others = " notBefore nameC1"
	for name := range strings.FieldsSeq(claims + others) {
		known[name] = true
	}

	found := 0
	for _, page := range pages(t) {
		if !strings.HasPrefix(page, "docs/api/") && page != "docs/operations/sizing.md" &&
			page != "docs/operations/limits.md" {
			continue
		}
		for _, m := range codeSpan.FindAllStringSubmatch(readPage(t, page), -1) {
			for name := range strings.SplitSeq(m[1], ".") {
				if !apiName.MatchString(name) {
					continue
				}
				found++
				if !known[name] {
					t.Errorf("%s names %s, which the API does not have", page, name)
				}
			}
		}
	}
	if found == 0 {
		t.Error("no field found: the test reads nothing")
	}
}
