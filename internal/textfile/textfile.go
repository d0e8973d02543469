// Package textfile reads text files in the encodings that editors and shells commonly produce.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"
	"unicode/utf8"

	encoding "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

var errNoText = errors.New("the content is not text: save it as UTF-8")

// Read reads at most maxBytes of text and returns it as UTF-8 without a byte order mark. The input is UTF-8, or UTF-16 with a byte order
// mark, as PowerShell writes it.
func Read(r io.Reader, maxBytes int) ([]byte, error) {
	content, err := io.ReadAll(io.LimitReader(r, int64(maxBytes)+1))
	if err != nil {
		return nil, err
	}
	if len(content) > maxBytes {
		return nil, fmt.Errorf("the content is larger than %d KiB", maxBytes>>10)
	}
	text, _, err := transform.Bytes(encoding.BOMOverride(transform.Nop), content)
	if err != nil || bytes.IndexByte(text, 0) >= 0 {
		return nil, errNoText
	}
	return text, nil
}

// ReadFile is Read for the file at path.
func ReadFile(path string, maxBytes int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := Read(f, maxBytes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

// TrimBlank removes the spaces and zero-width characters that pasting may leave around a value.
func TrimBlank(text string) string {
	return strings.TrimFunc(text, func(c rune) bool { return unicode.IsSpace(c) || unicode.Is(unicode.Cf, c) })
}

// Invisible returns the code point of the first zero-width character or non-ASCII space in text. Copying from a web page or a chat often
// adds one.
func Invisible(text []byte) (name string, found bool) {
	i := bytes.IndexFunc(text, func(c rune) bool { return unicode.Is(unicode.Cf, c) || (c > unicode.MaxASCII && unicode.IsSpace(c)) })
	if i < 0 {
		return "", false
	}
	c, _ := utf8.DecodeRune(text[i:])
	return fmt.Sprintf("%U", c), true
}
