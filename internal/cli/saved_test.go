package cli

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/revokd/revokd/internal/cli/cmdutil"
)

// encoders maps the name of a text format to a function that encodes a string in it, as an editor would when saving.
// "mark" is a byte order mark.
var encoders = map[string]func(string) []byte{
	"plain":       func(s string) []byte { return []byte(s) },
	"mark":        func(s string) []byte { return []byte("\uFEFF" + s) },
	"Windows":     func(s string) []byte { return []byte("\uFEFF" + strings.ReplaceAll(s, "\n", "\r\n")) },
	"no line end": func(s string) []byte { return []byte(strings.TrimSpace(s)) },
	"UTF-16, little-endian": func(s string) []byte {
		return encodeUTF16(binary.LittleEndian, "\uFEFF"+strings.ReplaceAll(s, "\n", "\r\n"))
	},
	"UTF-16, big-endian": func(s string) []byte { return encodeUTF16(binary.BigEndian, "\uFEFF"+s) },
}

func encodeUTF16(order binary.AppendByteOrder, text string) (b []byte) {
	for _, u := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, u)
	}
	return b
}

// runCommand runs a command line in this process, with environ and a fixed HOME.
func runCommand(environ []string, args ...string) (code int, stdout, stderr string) {
	var out, errs bytes.Buffer
	code = Run(args, &cmdutil.Env{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errs, Environ: append(environ, "HOME=/home/user")})
	return code, out.String(), errs.String()
}

// writeFiles encodes texts with save, writes them by name into a new temporary directory, and returns its path.
func writeFiles(t *testing.T, save func(string) []byte, texts map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range texts {
		if err := os.WriteFile(filepath.Join(dir, name), save(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// agentFiles is a valid set of an agent's configuration files, by name.
var agentFiles = map[string]string{
	"config.yaml":      "issuers: issuers.json\nkey-file: fingerprint.key\ngossip-key-file: gossip.key\ncredentials: credentials.yaml\njoin: 127.0.0.1:7001, 127.0.0.1:7002\n",
	"issuers.json":     `{"issuers":[{"issuer":"https://id.example/Zoë","keys_file":"jwks.json","algorithms":["HS256"]}]}` + "\n",
	"jwks.json":        `{"keys":[{"kty":"oct","alg":"HS256","kid":"k1","k":"MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5MDE"}]}` + "\n",
	"fingerprint.key":  "000102030405060708090a0b0c0d0e0f\n",
	"gossip.key":       "MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5MDE=\n",
	"credentials.yaml": "certificates:\n  - name: till\n    grants: [{tenant_id: 0042}]\n",
}

// An agent's files may be in UTF-8, or in UTF-16 with a byte order mark, and have any usual line ending.
func TestAgentFilesAreReadInAnyEncoding(t *testing.T) {
	for name, save := range encoders {
		t.Run(name, func(t *testing.T) {
			dir := writeFiles(t, save, agentFiles)
			// Validate the credentials without config.yaml: it joins a cluster, where they would need TLS.
			lone := []string{"--config", "", "--issuers", filepath.Join(dir, "issuers.json"), "--key-file", filepath.Join(dir, "fingerprint.key"), "--credentials", filepath.Join(dir, "credentials.yaml")}
			if code, out, errs := runCommand(nil, append([]string{"config", "validate"}, lone...)...); code != 0 ||
				!strings.Contains(out, "https://id.example/Zoë") {
				t.Errorf("config validate with flags: exit code %d, %s%s; want 0 and the issuer", code, out, errs)
			}

			// config.yaml itself is decoded.
			path := filepath.Join(dir, "config.yaml")
			code, out, errs := runCommand(nil, "config", "print", "--config", path)
			if code != 0 || !strings.Contains(out, "127.0.0.1:7001,127.0.0.1:7002") {
				t.Errorf("config print: exit code %d, %s%s; want 0 and both addresses of join", code, out, errs)
			}

			// So are the files that it names, such as the gossip key.
			code, out, errs = runCommand(nil, "config", "validate", "--config", path, "--credentials", "")
			if code != 0 {
				t.Errorf("config validate --config: exit code %d, %s%s; want 0", code, out, errs)
			}
		})
	}
}

// A file in Windows-1252 is rejected with an error that names the file, its encoding and the expected one.
func TestLegacyCodePageIsRejected(t *testing.T) {
	// 0xeb is "ë" in Windows-1252, and is not valid UTF-8 here.
	texts := map[string]string{
		"fingerprint.key": agentFiles["fingerprint.key"],
		"issuers.json":    strings.Replace(agentFiles["issuers.json"], "ë", "\xeb", 1),
	}
	dir := writeFiles(t, encoders["plain"], texts)
	code, _, errs := runCommand(nil, "validate", "--issuers", filepath.Join(dir, "issuers.json"))
	if code != cmdutil.ExitError || !strings.Contains(errs, "issuers.json: malformed") || !strings.Contains(errs, "Windows-1252") || !strings.Contains(errs, "UTF-8") {
		t.Errorf("revokd validate: exit code %d, %s; want 1, the file's name and both encodings", code, errs)
	}
}

// Comments and trailing commas in JSON files are accepted. A mistake is reported with its line, and without a key.
func TestJSONFilesAllowCommentsButNotTypographicQuotes(t *testing.T) {
	dir := writeFiles(t, encoders["plain"], map[string]string{
		"issuers.json": "{\"issuers\": [\n  // the shop\n  {\"issuer\": \"https://id.example\", " +
			"\"keys_file\": \"jwks.json\", \"algorithms\": [\"HS256\"],},\n]} // no line ending",
		"jwks.json":     strings.Replace(agentFiles["jwks.json"], "}]", "},]", 1),
		"quotes.json":   "{\n“issuers”: []}",
		"type.json":     "{\n\"issuers\": 7}",
		"bare.json":     `{"issuers": [{"issuer": "a", "keys_file": "bare-key.json"}]}`,
		"bare-key.json": `{"keys": [{"kty": "oct", "k": c2VjcmV0}]}`,
	})

	code, out, errs := runCommand(nil, "validate", "--issuers", filepath.Join(dir, "issuers.json"))
	if code != cmdutil.ExitOK || !strings.Contains(out, "https://id.example") {
		t.Errorf("validate issuers.json: exit code %d, %s%s; want 0 and the issuer", code, out, errs)
	}

	for name, want := range map[string]string{
		"quotes.json": "malformed: line 2, column 1: invalid character '“' at start of value: want JSON, with straight",
		"type.json":   "malformed: line 2: json: cannot unmarshal",
		"bare.json":   "bare-key.json: malformed: line 1, column 31: want JSON",
	} {
		code, _, errs = runCommand(nil, "validate", "--issuers", filepath.Join(dir, name))
		if code != cmdutil.ExitError || !strings.Contains(errs, want) || strings.Contains(errs, "c2VjcmV0") {
			t.Errorf("validate %s: exit code %d, %s; want 1 and %q, without the key", name, code, errs, want)
		}
	}
}

// Spaces, carriage returns and quotes, which env files leave around values, are removed. A list of only separators is
// an error.
func TestVariablesAreTrimmed(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	code, out, errs := runCommand([]string{
		"REVOKD_JOIN=127.0.0.1:7001, 127.0.0.1:7002 ,\r", `REVOKD_NODE_NAME="n1"`, "REVOKD_KEY_FILE='~/keys/a.key'\r", "REVOKD_API_ADDR= 127.0.0.1:7000 ", "REVOKD_MAX_MEMORY=\r",
	}, "config", "print")
	if code != 0 {
		t.Fatalf("config print: exit code %d, want 0: %s", code, errs)
	}

	// Each printed row is "name value source". The blank REVOKD_MAX_MEMORY counts as unset.
	for _, want := range []string{"join 127.0.0.1:7001,127.0.0.1:7002 REVOKD_JOIN", "node-name n1 ", "key-file " + home + "/keys/a.key ", "api-addr 127.0.0.1:7000 ", "max-memory - default"} {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			t.Errorf("config print printed:\n%swant %q", out, want)
		}
	}

	// A list with only separators is rejected.
	code, _, errs = runCommand(nil, "config", "print", "--join", " , ")
	if code != cmdutil.ExitUsage {
		t.Errorf("config print with an empty --join: exit code %d, want 2: %s", code, errs)
	}
}

// Settings accept leftover quotes and spaces, and the common spellings of booleans, durations, lists and log levels.
func TestSettingsAcceptCommonSpellings(t *testing.T) {
	const config = `insecure: yes
start-alone: off
max-staleness: 0.75m
join: "127.0.0.1:7001 127.0.0.1 :7002;127.0.0.1: 7003"
log-level: WARNING
`
	dir := writeFiles(t, encoders["plain"], map[string]string{"config.yaml": config, "a b.txt": "super-secret"})
	code, out, errs := runCommand(nil, "config", "print", "--config", filepath.Join(dir, "config.yaml"),
		`--api-addr="127.0.0.1:7000"`, "--key-file='"+filepath.Join(dir, "a b.txt")+"'", "--shutdown-delay", " 5s")
	if code != cmdutil.ExitOK {
		t.Fatalf("config print: exit code %d, want 0: %s", code, errs)
	}

	// config print shows each value in its canonical form.
	for _, want := range []string{
		"insecure true ", "start-alone false ", "log-level warn", "max-staleness 45s ", "join 127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003 ", "api-addr 127.0.0.1:7000 ", "key-file " + filepath.Join(dir, "a b.txt"), "shutdown-delay 5s ",
	} {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			t.Errorf("config print printed:\n%swant %q", out, want)
		}
	}
}

// Settings that stop the agent from starting fail config validate too, with the same message.
func TestValidateRejectsWhatAgentRejects(t *testing.T) {
	dir := writeFiles(t, encoders["plain"], agentFiles)
	always := []string{"--issuers", filepath.Join(dir, "issuers.json"), "--key-file", filepath.Join(dir, "fingerprint.key"), "--node-name", "n1", "--data-dir", filepath.Join(dir, "data"), "--api-addr", "127.0.0.1:0"}

	// Each case adds one mistake to those valid flags, and is keyed by a part of the expected error.
	for wantErr, flags := range map[string][]string{
		"--api-addr 0.0.0.0:0: not allowed": {"--api-addr", "0.0.0.0:0"},
		"--api-addr 127.0.0.1: malformed":   {"--api-addr", "127.0.0.1"},
		"--api-advertise: missing":          {"--api-addr", "0.0.0.0:0", "--insecure", "--bootstrap-expect", "1"},
		"add the port":                      {"--api-advertise", "127.0.0.1", "--bootstrap-expect", "1"},
		"must be ip:port":                   {"--gossip-addr", "localhost"},
		"gossip at 10.0.0.1:7956":           {"--gossip-addr", "10.0.0.1:7956"},
		"seed":                              {"--join", "127.0.0.1:70000"},
		"--pprof-addr":                      {"--pprof-addr", "10.0.0.1:1"},
		"staleness":                         {"--max-staleness", "-1s"},
		"node-name":                         {"--node-name", "a/b"},
		"--audit-dir":                       {"--audit-file-size", "1"},
	} {
		code, _, validateErr := runCommand(nil, append(append([]string{"config", "validate"}, always...), flags...)...)
		if code == cmdutil.ExitOK {
			t.Errorf("config validate %q succeeded, want an error", flags)
			continue
		}

		agentCode, _, agentErr := runCommand(nil, append(append([]string{"agent"}, always...), flags...)...)
		message := func(s string) string { _, s, _ = strings.Cut(s, "revokd: "); return strings.SplitN(s, "\n", 2)[0] }
		if code == cmdutil.ExitOK || agentCode == cmdutil.ExitOK || message(validateErr) != message(agentErr) ||
			!strings.Contains(validateErr, wantErr) {
			t.Errorf("%q: config validate = %d, %s; agent = %d, %s; want the same error, with %q",
				flags, code, validateErr, agentCode, agentErr, wantErr)
		}
	}
}
