package durable

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestWriteReplacesAFileCompletelyOrNotAtAll(t *testing.T) {
	errFull := errors.New("the disk is full")
	// The content is longer than the write buffer, so some of it reaches the disk before a simulated failure.
	long := strings.Repeat("new", 10_000)
	for name, c := range map[string]struct {
		before map[string]string
		fails  error
		want   string // the file's expected content, or empty if it must not exist
	}{
		"a first file":              {want: long},
		"a replacement":             {before: map[string]string{"f": "old"}, want: long},
		"after a crash":             {before: map[string]string{"f": "old", "f" + Suffix: long + "torn"}, want: long},
		"a failure keeps the old":   {before: map[string]string{"f": "old"}, fails: errFull, want: "old"},
		"a failure leaves no first": {fails: errFull},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for name, content := range c.before {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			path := filepath.Join(dir, "f")
			err := Write(path, func(w io.Writer) error {
				_, err := io.WriteString(w, long)
				return errors.Join(err, c.fails)
			})
			if !errors.Is(err, c.fails) {
				t.Errorf("error %v, want %v", err, c.fails)
			}
			if got, _ := os.ReadFile(path); string(got) != c.want {
				t.Errorf("the file holds %.20q (%d bytes), want %.20q (%d)", got, len(got), c.want, len(c.want))
			}
			if _, err := os.Stat(path + Suffix); err == nil {
				t.Error("the temporary file was not removed")
			}
			if st, err := os.Stat(path); c.fails == nil && (err != nil || st.Mode().Perm() != 0o600) {
				t.Errorf("file = %v (err %v), want mode 0600", st, err)
			}
		})
	}
}
