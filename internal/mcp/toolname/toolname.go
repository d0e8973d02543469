// Package toolname defines how resources and commands name tools.
//
// A tool's name is UPSTREAM/TOOL, in which * matches any string. The name that lists at /mcp show, UPSTREAM__TOOL, means the same. Where
// another field selects the upstream, TOOL alone is enough. Prompts are named in the same way.
package toolname

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
)

const (
	// ListSeparator follows the upstream in a name at /mcp. Upstream names contain no underscore.
	ListSeparator = "__"
	// maxListed limits the length of a name at /mcp. Models accept 64 characters, and clients add a prefix of their own.
	maxListed = 44
	// formerMaxListed is a longer limit. Names shortened to it are never listed, but are accepted, because clients may have stored them.
	formerMaxListed = 64
	// hashLength is the length of the suffix of a shortened name: an underscore and eight hex digits.
	hashLength = 9

	upstreamCharacters = "abcdefghijklmnopqrstuvwxyz0123456789-"
)

// Listed returns the name of a tool at /mcp. A name that is too long or has unusual characters ends with a hash.
func Listed(upstream, tool string) string { return shorten(upstream+ListSeparator+tool, maxListed) }

// Spellings returns every name under which /mcp accepts a tool.
func Spellings(upstream, tool string) []string {
	return []string{Listed(upstream, tool), shorten(upstream+ListSeparator+tool, formerMaxListed)}
}

// MayBeShortened reports whether a name ends like one that Listed has shortened.
func MayBeShortened(name string) bool {
	at := len(name) - hashLength
	return at >= 0 && name[at] == '_' && strings.Trim(name[at+1:], "0123456789abcdef") == ""
}

func shorten(full string, maxLength int) string {
	plain := strings.Map(func(c rune) rune {
		if c == '_' || c == '-' || ('0' <= c && c <= '9') || ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') {
			return c
		}
		return '_'
	}, full)
	if plain == full && len(full) <= maxLength {
		return full
	}
	sum := sha256.Sum256([]byte(full))
	return plain[:min(len(plain), maxLength-hashLength)] + "_" + hex.EncodeToString(sum[:4])
}

// Split separates a name into its upstream and its tool, each of which may be a pattern. ok is false if the name has no upstream. The
// upstream of UPSTREAM__TOOL cannot be a pattern, because *__x is also a pattern for tools whose own names end in __x.
func Split(name string) (upstream, tool string, ok bool) {
	if upstream, tool, _ = strings.Cut(name, "/"); tool != "" && consistsOf(upstream, upstreamCharacters+"*") {
		return upstream, tool, true
	}
	if upstream, tool, _ = strings.Cut(name, ListSeparator); tool != "" && consistsOf(upstream, upstreamCharacters) {
		return upstream, tool, true
	}
	return "", "", false
}

func consistsOf(text, characters string) bool {
	return text != "" && strings.Trim(text, characters) == ""
}

// Canonical returns a name as UPSTREAM/TOOL. It returns a name without an upstream unchanged.
func Canonical(name string) string {
	if upstream, tool, ok := Split(name); ok {
		return upstream + "/" + tool
	}
	return name
}

// IsPattern reports whether a name contains a wildcard.
func IsPattern(name string) bool { return strings.Contains(name, "*") }

// Selects reports whether a name with an upstream selects a tool.
func Selects(name, upstream, tool string) bool {
	upstreamPattern, toolPattern, ok := Split(name)
	if !ok || !Match(upstreamPattern, upstream) {
		return false
	}
	return Match(toolPattern, tool) ||
		(MayBeShortened(toolPattern) && slices.Contains(Spellings(upstream, tool), upstream+ListSeparator+toolPattern))
}

// SelectsWithin is Selects for fields in which the upstream is optional. A tool's own name may contain / or __, so such a name selects the
// tools of both readings.
func SelectsWithin(name, upstream, tool string) bool {
	return Match(name, tool) || Selects(name, upstream, tool)
}

// SelectsUpstream reports whether a name with an upstream can select tools of that upstream.
func SelectsUpstream(name, upstream string) bool {
	pattern, _, ok := Split(name)
	return ok && Match(pattern, upstream)
}

// Lookup returns the value for a tool in a map whose keys are names as for SelectsWithin, or the zero value if no key selects the tool. A
// name wins over a pattern, and a pattern over those that have fewer literal characters in their tool part.
func Lookup[V any](byName map[string]V, upstream, tool string) V {
	best, bestRank := tool, -1
	if _, exact := byName[tool]; !exact {
		for name := range byName {
			if rank := specificity(name, upstream, tool); rank > bestRank || (rank == bestRank && rank >= 0 && name < best) {
				best, bestRank = name, rank
			}
		}
	}
	return byName[best]
}

// specificity ranks how closely a name describes a tool. It is -1 if the name does not select the tool.
func specificity(name, upstream, tool string) int {
	if Selects(name, upstream, tool) {
		_, name, _ = Split(name)
	} else if !Match(name, tool) {
		return -1
	}
	if !IsPattern(name) {
		return len(tool) + 1
	}
	return len(name) - strings.Count(name, "*")
}

// Match reports whether text matches pattern, in which * matches any string. Unlike in path.Match, * also matches slashes and no other
// character is special, because patterns are used for URIs too.
func Match(pattern, text string) bool {
	part, pattern, more := strings.Cut(pattern, "*")
	text, ok := strings.CutPrefix(text, part)
	for ok && more {
		if part, pattern, more = strings.Cut(pattern, "*"); !more {
			return strings.HasSuffix(text, part)
		}
		_, text, ok = strings.Cut(text, part)
	}
	return ok && text == ""
}
