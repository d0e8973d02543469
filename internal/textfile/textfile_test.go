package textfile

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadFileDecodesTextAndRefusesBinaryOrOversizedFiles(t *testing.T) {
	for name, c := range map[string]struct{ saved, read, problem string }{
		"plain":              {saved: "id: n1\n", read: "id: n1\n"},
		"empty":              {},
		"Notepad":            {saved: "\ufeffid: n1\r\n", read: "id: n1\r\n"},
		"PowerShell":         {saved: "\xff\xfei\x00d\x00:\x00 \x00\xe9\x00\r\x00\n\x00", read: "id: é\r\n"},
		"big-endian":         {saved: "\xfe\xff\x00i\x00d", read: "id"},
		"Latin-1 comment":    {saved: "a: 1 # caf\xe9", read: "a: 1 # caf\xe9"},
		"no mark":            {saved: "i\x00d\x00", problem: "the content is not text: save it as UTF-8"},
		"as large as it can": {saved: strings.Repeat("x", 1<<10), read: strings.Repeat("x", 1<<10)},
		"too large":          {saved: strings.Repeat("x", 1<<10+1), problem: "the content is larger than 1 KiB"},
		"too large, UTF-16":  {saved: "\xff\xfe" + strings.Repeat("x\x00", 1<<9), problem: "the content is larger than 1 KiB"},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "f")
			if err := os.WriteFile(path, []byte(c.saved), 0o600); err != nil {
				t.Fatal(err)
			}
			got, err := ReadFile(path, 1<<10)
			if (err == nil && c.problem != "") || (err != nil && err.Error() != path+": "+c.problem) || string(got) != c.read {
				t.Errorf("ReadFile = %q, %v; want %q, %q", got, err, c.read, c.problem)
			}
		})
	}
}

func TestInvisibleCharactersAreReportedByCodePoint(t *testing.T) {
	for text, want := range map[string]string{
		"key": "", "clé à 1 €": "", "key\u200b": "U+200B", "a\u00a0b": "U+00A0", "a b\tc\n": "", "\u2060key": "U+2060",
		"ke\u00ady": "U+00AD", "\ufeffkey": "U+FEFF",
	} {
		if got, found := Invisible([]byte(text)); got != want || found != (want != "") {
			t.Errorf("Invisible(%q) = %q, want %q", text, got, want)
		}
	}
}
