package manifest

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/masking"
)

// This file handles servers that take a key in their URL's path, such as https://mcp.firecrawl.dev/{key}/v2/mcp.

var (
	placeholderName = regexp.MustCompile(`^[A-Za-z][\w-]{0,62}$`)
	anyPlaceholder  = regexp.MustCompile(`\{([A-Za-z][\w-]*)\}`)
	// foreignPlaceholder matches the placeholders of shells and templates.
	foreignPlaceholder = regexp.MustCompile(`\$\{[^}]*\}|\{\{[^}]*\}\}`)
	// queryPlaceholder matches a parameter whose whole value is a placeholder. One such as ${API_KEY} has the warning about variables.
	queryPlaceholder = regexp.MustCompile(`=(\$?\{[a-z][\w-]*\}|\{\{[^}]*\}\})(&|$)`)
)

// PathPlaceholder returns what stands for a key of credential.path in the URL.
func PathPlaceholder(name string) string { return "{" + name + "}" }

// splitPath cuts a URL around its path, without changing any escape.
func splitPath(address string) (origin, path, query string) {
	if at := strings.IndexByte(address, '?'); at >= 0 {
		address, query = address[:at], address[at:]
	}
	_, afterScheme, _ := strings.Cut(address, "://")
	if at := strings.IndexByte(afterScheme, '/'); at >= 0 {
		path = afterScheme[at:]
	}
	return strings.TrimSuffix(address, path), path, query
}

// segments splits the URL's path. The first segment is empty.
func (s *UpstreamSpec) segments() []string {
	_, path, _ := splitPath(s.URL)
	return strings.Split(path, "/")
}

func (s *UpstreamSpec) setSegment(position int, text string) {
	origin, _, query := splitPath(s.URL)
	segments := s.segments()
	segments[position] = text
	s.URL = origin + strings.Join(segments, "/") + query
}

// PlaceholderProblem is not empty if the URL's path has a placeholder in another program's syntax.
func (s *UpstreamSpec) PlaceholderProblem() string {
	if _, path, _ := splitPath(s.URL); !foreignPlaceholder.MatchString(path) {
		return ""
	}
	return "has ${NAME} or {{NAME}} in its path, which is refused unless it is stored already, because the server would get the $ or " +
		"braces too: write {NAME}, and give its value in spec.credential.path"
}

// UnfilledPlaceholders returns the names in braces in the URL's path for which credential.path has no entry.
func (s *UpstreamSpec) UnfilledPlaceholders() (names []string) {
	_, path, _ := splitPath(s.URL)
	for _, match := range anyPlaceholder.FindAllStringSubmatch(path, -1) {
		if !slices.Contains(namesOf(s.Credential.Path), match[1]) {
			names = append(names, match[1])
		}
	}
	return names
}

func (s *UpstreamSpec) validatePathKeys(p *Problems) {
	origin, path, query := splitPath(s.URL)
	for i, key := range s.Credential.Path {
		at := fmt.Sprint("/spec/credential/path/", i)
		switch placeholder := PathPlaceholder(key.Name); {
		case !placeholderName.MatchString(key.Name):
			p.add(at+"/name", "must be a word, such as key, which spec.url has in braces where the value belongs")
		case slices.Contains(namesOf(s.Credential.Path[:i]), key.Name):
			p.add(at+"/name", "%q is listed twice", key.Name)
		case !strings.Contains(path, placeholder) || strings.Contains(origin+query, placeholder):
			p.add(at+"/name", "has no place: write %s in the path of spec.url, and nowhere else in it", placeholder)
		}
		key.validateGiven(at, p)
		switch value := key.Value.Value().ExposeString(); {
		case strings.ContainsAny(value, "/ \t\r\n"):
			p.add(at+"/value", "contains a slash or white space: give only the key, and leave the rest of the path in spec.url")
		case value != "" && len(value) < masking.MinLength:
			p.add(at+"/value", "has fewer than %d characters, so it cannot be masked: if it is no secret, write it in spec.url", masking.MinLength)
		}
	}
}
