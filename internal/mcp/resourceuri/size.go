package resourceuri

import (
	"fmt"
	"strings"
)

// Limits on resource URIs, far above any legitimate use. Normalizing takes time quadratic in the length of the first part and in the number
// of parts.
const (
	maxURI       = 8 << 10
	maxFirstPart = 1 << 10 // limit for the first part of a URI after its scheme: the host or file name
	maxParts     = 500
)

// CheckSize returns an error if a resource URI is too large to evaluate.
func CheckSize(uri string) error {
	_, rest, _ := strings.Cut(uri, ":")
	rest = strings.TrimLeft(rest, "/\\\t\r\n") // URL parsers may skip these characters too
	first := strings.IndexAny(rest, "/?#")
	if first < 0 {
		first = len(rest)
	}
	switch {
	case len(uri) > maxURI:
		return fmt.Errorf("the URI has more than %d bytes", maxURI)
	case first > maxFirstPart:
		return fmt.Errorf("the first part of the URI has more than %d bytes", maxFirstPart)
	case strings.Count(uri, "/")+strings.Count(uri, `\`) > maxParts:
		return fmt.Errorf("the URI has more than %d parts", maxParts)
	}
	return nil
}
