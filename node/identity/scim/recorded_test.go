package scim

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// exchange is a request and its expected response, as in the files of testdata.
type exchange struct {
	method, path, body string
	status             int
	// name is a placeholder for the resource id that the response returns, so that later requests in the file can refer to the resource.
	name   string
	answer string
	ended  []string
}

// recorded reads a file of exchanges. A line's prefix gives its meaning: "> " begins a request, "< " begins the response, "ended " names a
// user whom the request must revoke, and "#" begins a comment.
func recorded(t *testing.T, file string) []exchange {
	t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var all []exchange
	var text *string
	for line := range strings.Lines(string(data)) {
		fields := strings.Fields(line)
		switch {
		case strings.HasPrefix(line, "#"), len(fields) == 0:
		case fields[0] == ">":
			all = append(all, exchange{method: fields[1], path: strings.ReplaceAll(fields[2], `"`, "%22")})
			text = &all[len(all)-1].body
		case fields[0] == "<":
			e := &all[len(all)-1]
			e.status, err = strconv.Atoi(fields[1])
			if err != nil {
				t.Fatal(err)
			}
			if len(fields) > 2 {
				e.name = fields[2]
			}
			text = &e.answer
		case fields[0] == "ended":
			e := &all[len(all)-1]
			e.ended = append(e.ended, fields[1])
		default:
			*text += line
		}
	}
	return all
}

// The requests in testdata are replayed in order, and must get the responses that each provider expects.
func TestRecordedProviderRequestsGetTheExpectedResponses(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("found no recorded exchanges (err %v)", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			f := newFixture(t)
			// ids alternates between a placeholder in the testdata file and the real resource id that the server assigned.
			var ids []string
			for _, e := range recorded(t, file) {
				known := strings.NewReplacer(ids...)
				got := f.want(e.status, e.method, known.Replace(e.path), known.Replace(e.body))
				if e.name != "" {
					id, _ := got["id"].(string)
					ids = append(ids, e.name, id)
					known = strings.NewReplacer(ids...)
				}
				delete(got, "meta") // The meta attribute contains timestamps, so it is not compared.
				if resources, ok := got["Resources"].([]any); ok {
					for _, v := range resources {
						o, _ := v.(object)
						delete(o, "meta")
					}
				}
				wantJSON(t, e.method+" "+e.path, got, known.Replace(e.answer))
				f.wantEnded(e.ended...)
			}
		})
	}
}

// wantJSON compares a response body with the JSON in want. An empty want means that no body is expected.
func wantJSON(t testing.TB, what string, got object, want string) {
	t.Helper()
	var expected object
	if want != "" {
		var err error
		if expected, err = parseBody([]byte(want)); err != nil {
			t.Fatalf("%s: expected answer: %v", what, err)
		}
	}
	if canonicalJSON(got) != canonicalJSON(expected) {
		t.Errorf("%s:\n got %s\nwant %s", what, canonicalJSON(got), canonicalJSON(expected))
	}
}
