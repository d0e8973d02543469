package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// writeFiles creates the files in a new directory.
func writeFiles(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

const (
	agentA = "apiVersion: sallyport/v1\nkind: Agent\nmetadata: {name: A}\n"
	agentB = "apiVersion: sallyport/v1\nkind: Agent\nmetadata: {name: B}\n"
	allow  = "apiVersion: sallyport/v1\nkind: Policy\nmetadata: {name: allow}\nspec: {cedar: 'permit (principal, action, resource);'}\n"
	keyed  = "apiVersion: sallyport/v1\nkind: Upstream\nmetadata: {name: u}\nspec:\n  url: https://u.example\n" +
		"  credential: {grant: static, header: {name: X, value: {valueFrom: {file: sub/key}}}}\n"
)

func TestReadDocumentsReturnsResourcesFromFilesAndStdinOrderedByKind(t *testing.T) {
	dir := writeFiles(t, map[string]string{
		"z.yaml": "\ufeff" + agentA + "---\n" + keyed, "a.YML": allow,
		"c.Json":    `{"apiVersion":"sallyport/v1","kind":"Agent","metadata":{"name":"C"}}`,
		"notes.txt": "no document", "sub/key": "\ufeffthe key\r\n", ".#z.yaml": "no document", "._z.yaml": "no document",
		"sub/ignored.yaml": "no document",
	})
	from := documents{paths: []string{dir, "-"}}
	found, err := from.read(strings.NewReader(agentB))
	if err != nil {
		t.Fatal(err)
	}
	var order []string
	for _, d := range found {
		order = append(order, reference(d))
		if u, ok := d.Resource.(*manifest.Upstream); ok && u.Spec.Credential.Header.Value.Value().ExposeString() != "the key" {
			t.Error("the value is not that of the file beside the document")
		}
	}
	if got := strings.Join(order, " "); got != "upstream/u agent/C agent/A agent/B policy/allow" {
		t.Errorf("document order = %s, want the upstream, agents C, A, B, then the policy", got)
	}
}

// Subdirectories are skipped without -R. The skipped files must be reported, because pruning would otherwise delete the
// resources that they declare.
func TestSubdirectoriesAreSkippedWithoutTheRecursiveFlag(t *testing.T) {
	dir := writeFiles(t, map[string]string{
		"a.yaml": agentA, "sub/b.yaml": agentB, "sub/deep/allow.YAML": allow, ".git/x.yaml": "no document", "notes/a.txt": "",
	})
	if err := os.Symlink(dir, filepath.Join(dir, "sub", "up")); err != nil {
		t.Fatal(err)
	}
	here, all := documents{paths: []string{dir}}, documents{paths: []string{dir}, recursive: true}
	if found, err := here.read(nil); err != nil || len(found) != 1 || here.checkAllRead() == nil ||
		!strings.Contains(here.checkAllRead().Error(), "b.yaml, which is not read: add -R") {
		t.Errorf("without -R: %d documents (err %v), checkAllRead = %v; want 1 and advice to add -R", len(found), err, here.checkAllRead())
	}
	if found, err := all.read(nil); err != nil || len(found) != 3 || all.checkAllRead() != nil {
		t.Errorf("with -R: %d documents (err %v), checkAllRead = %v; want 3 and nil", len(found), err, all.checkAllRead())
	}
	top := documents{paths: []string{filepath.Dir(filepath.Join(dir, "sub", "deep"))}}
	if err := os.Remove(filepath.Join(dir, "sub", "b.yaml")); err != nil {
		t.Fatal(err)
	}
	if _, err := top.read(nil); err == nil || !strings.Contains(err.Error(), "only in its subdirectories: add -R") {
		t.Errorf("read = %v, want advice to add -R", err)
	}
}

func TestSkippedDocumentsInHiddenDirectoriesAreReported(t *testing.T) {
	dir := writeFiles(t, map[string]string{"a.yaml": agentA, "..data/a.yaml": agentA, ".github/ci.yml": "on: push", ".team/.b/b.yaml": agentB})
	from := documents{paths: []string{dir}, recursive: true}
	if found, err := from.read(nil); err != nil || len(found) != 1 {
		t.Fatalf("read %d documents (err %v), want 1", len(found), err)
	}
	if err := from.checkAllRead(); err == nil || !strings.Contains(err.Error(), "b.yaml, because hidden directories are not read") {
		t.Errorf("checkAllRead = %v, want a report of the hidden directory", err)
	}
	from = documents{paths: []string{dir, filepath.Join(dir, ".team", ".b")}}
	if found, err := from.read(nil); err != nil || len(found) != 2 || from.checkAllRead() != nil {
		t.Errorf("with the hidden directory named: %d documents (err %v), checkAllRead = %v; want 2 and nil",
			len(found), err, from.checkAllRead())
	}
}

func TestDuplicateResourceIsDetectedWhenItsFilePathHasAColon(t *testing.T) {
	from := documents{paths: []string{writeFiles(t, map[string]string{"c:x/a.yaml": agentA, "c:x/b.yaml": agentA})}, recursive: true}
	if _, err := from.read(nil); err == nil || !strings.Contains(err.Error(), "agent/A is declared at") {
		t.Errorf("read = %v, want a report of the duplicate agent/A", err)
	}
}

// Some commands do not need the values of secrets, so they can read a document that refers to a secret file which does not exist.
func TestReadDocumentsCanTolerateMissingSecrets(t *testing.T) {
	var missing []string
	from := documents{
		paths: []string{writeFiles(t, map[string]string{"a.yaml": keyed})}, missing: func(field, _ string) { missing = append(missing, field) },
	}
	found, err := from.read(nil)
	if err != nil || len(found) != 1 || strings.Join(missing, " ") != "upstream/u.spec.credential.header.value" {
		t.Errorf("read %d documents (err %v) with missing secrets %s, want 1 with its header value missing", len(found), err, missing)
	}
}

func TestReadDocumentsRefusesInvalidInput(t *testing.T) {
	for name, test := range map[string]struct {
		files map[string]string
		want  []string
	}{
		"nothing":     {map[string]string{"a.txt": ""}, []string{"there is no .yaml, .yml or .json file in the directory"}},
		"no document": {map[string]string{"a.yaml": "# nothing\n"}, []string{"there is no document in"}},
		"errors of all files": {
			map[string]string{"a.yaml": "a: b\n", "b.yaml": agentA + "spec: 1\n"}, []string{"a.yaml:1", "b.yaml:4:1: spec: must be a mapping"},
		},
		"a name in two files": {
			map[string]string{"a.yaml": agentA, "b.yaml": agentB + "---\n" + agentA},
			[]string{"b.yaml:5: agent/A is declared at", "a.yaml:1 already"},
		},
		"missing secret": {map[string]string{"a.yaml": keyed}, []string{
			"a.yaml:6:49: spec.credential.header.value: ", "no such file or directory",
		}},
		"secret no header can carry": {map[string]string{"a.yaml": keyed, "sub/key": "a\nb\n"}, []string{
			"a.yaml:6:49: spec.credential.header.value: contains line breaks",
		}},
	} {
		t.Run(name, func(t *testing.T) {
			from := documents{paths: []string{writeFiles(t, test.files)}}
			_, err := from.read(nil)
			for _, want := range test.want {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("got %v, want %q", err, want)
				}
			}
		})
	}
	from := documents{paths: []string{"/nonexistent"}}
	if _, err := from.read(nil); err == nil || !strings.Contains(err.Error(), "no such file") {
		t.Errorf("read = %v, want \"no such file\"", err)
	}
}
