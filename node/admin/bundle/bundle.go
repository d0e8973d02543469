// Package bundle writes the archive that users attach to bug reports. Its inputs are meant to hold no secret, but a URL can: in its user
// name, its path or its query. Every file is therefore scrubbed on its way into the archive.
package bundle

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Write writes text files as a tar.gz archive.
func Write(w io.Writer, files map[string][]byte) error {
	compressed := gzip.NewWriter(w)
	archive := tar.NewWriter(compressed)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		text := scrub(string(files[name]))
		err := archive.WriteHeader(&tar.Header{Name: "sallyport-bundle/" + name, Mode: 0o600, Size: int64(len(text)), ModTime: time.Now()})
		if err == nil {
			_, err = io.WriteString(archive, text)
		}
		if err != nil {
			return fmt.Errorf("write %s to the bundle: %w", name, err)
		}
	}
	return errors.Join(archive.Close(), compressed.Close())
}

const hidden = "[hidden]"

var (
	// afterScheme matches the rest of a URL, up to a space or a quotation mark. It passes over the other escapes of a JSON string.
	afterScheme = regexp.MustCompile(`://(?:[^\s"\\]|\\[^"\s])*`)
	nextInList  = regexp.MustCompile(`,([a-z][a-z0-9+]*://)`)
	hostAndPort = regexp.MustCompile(`^(?:[\w.-]*|\[[0-9a-fA-F:.]+\])(?::\d+)?$`)
	// token matches the gateway's own tokens and JWTs.
	token = regexp.MustCompile(`\bsp[a-z]_[\w-]{16,}|\beyJ[\w-]+\.[\w-]+\.[\w-]*`)
)

// scrub reduces each URL to its scheme and host, and removes tokens. JSON stays valid.
func scrub(text string) string {
	text = afterScheme.ReplaceAllStringFunc(nextInList.ReplaceAllString(text, ", $1"), func(match string) string {
		trimmed := strings.TrimRight(match, ":,.;)")
		host, rest := strings.TrimPrefix(trimmed, "://"), ""
		if end := strings.IndexAny(host, "/?#"); end >= 0 {
			host, rest = host[:end], host[end:]
		}
		host = host[strings.LastIndex(host, "@")+1:]
		switch {
		case strings.Contains(rest, "@") || !hostAndPort.MatchString(host): // a password may contain a slash
			host = hidden
		case len(rest) > 1:
			host += "/" + hidden
		}
		return "://" + host + match[max(len(trimmed), len("://")):]
	})
	return token.ReplaceAllString(text, hidden)
}
