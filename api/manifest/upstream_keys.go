package manifest

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/keyformat"
	"github.com/sallyport-gateway/sallyport/internal/masking"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// This file finds keys in the two fields of an upstream that are stored in clear: the URL's path and plainHeaders.
//
// A node refuses a recognized key unless it is stored already, and the commands and forms that build a document seal it first. A false hit
// forces an id into the credential, where it is masked in responses. So a segment of the path that may as well be an id or a name is only
// suspected: it gets a note, and only import seals it.

// ClearKeyRemedy says what to do about a key that is stored in clear.
const ClearKeyRemedy = "Move the key to spec.credential. Have it replaced too, because backups keep the old document."

var (
	// keySegment matches the characters of generated keys. A resource's name, such as an ARN, has others.
	keySegment = regexp.MustCompile(`^[\w.~+=:-]+$`)
	uuid       = regexp.MustCompile(`[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}`)
	hexSegment = regexp.MustCompile(`^[[:xdigit:]]+$`)
	// labelledID matches two segments of which the second is labelled as an id, such as accounts/ID or v1/org_ID.
	labelledID = regexp.MustCompile(`(?i)(^|/)(tenant|account|org|organization|project|workspace|space|team)s?(/|[-_=][^/]*$)`)
	// keyHeader matches the names of headers that carry keys, and idHeader the exceptions.
	keyHeader = regexp.MustCompile(`(?i)(key|token|secret|passw(or)?d|pwd|credentials?|signature)([-_]|$)|(auth(\w+ation)?|pass)$`)
	idHeader  = regexp.MustCompile(`(?i)[-_](id|name|url|version)$|(idempotency|partition|routing|public|publishable)[-_]key$`)
)

// clearKey is a plain header or a segment of the URL's path that may be a key.
type clearKey struct {
	header       string // empty for a segment
	position     int    // of the segment
	written      string
	isRecognized bool
}

// clearKeys returns the recognized keys in the plain headers, and then the recognized and suspected keys in the path.
func (s *UpstreamSpec) clearKeys() (keys []clearKey) {
	for _, name := range slices.Sorted(maps.Keys(s.PlainHeaders)) {
		if value := s.PlainHeaders[name]; isKeyHeader(name, value) {
			keys = append(keys, clearKey{header: name, written: value, isRecognized: true})
		}
	}
	segments := s.segments()
	for i := 1; i < len(segments); i++ {
		if isSuspected, isRecognized := s.judgeSegment(segments[i-1], segments[i]); isSuspected {
			keys = append(keys, clearKey{position: i, written: segments[i], isRecognized: isRecognized})
		}
	}
	return keys
}

func isKeyHeader(name, value string) bool {
	return keyformat.Contains(value) || (keyHeader.MatchString(name) && !idHeader.MatchString(name) && masking.LooksRandom(value))
}

// judgeSegment reports whether a segment of the path may be a key, and whether it is recognized as one.
func (s *UpstreamSpec) judgeSegment(previous, segment string) (isSuspected, isRecognized bool) {
	c := &s.Credential
	value := keyInSegment(segment)
	switch {
	case !keySegment.MatchString(value) || slices.Contains(namesOf(c.Path), value):
		return false, false
	case keyformat.Contains(value):
		return true, true
	case !masking.LooksRandom(value):
		return false, false
	case !c.canSealPath() || (c.Source() == raftfsm.SourceSharedKey && c.Assertion != nil):
		return false, false // a server that asks for OAuth, an assertion or each user's key has no shared key in its URL
	case uuid.FindString(value) == value: // most are the ids of tenants
		return c.Source() == raftfsm.SourceNone && !strings.Contains(s.URL, "?"), false
	case labelledID.MatchString(previous + "/" + segment), hexSegment.MatchString(value) && s.hasOtherKey():
		return true, false
	}
	return true, looksGenerated(uuid.ReplaceAllString(value, ""))
}

// hasOtherKey reports whether the server gets a shared key in a header, a parameter or a placeholder.
func (s *UpstreamSpec) hasOtherKey() bool {
	_, path, query := splitPath(s.URL)
	for p := range masking.Parameters(strings.TrimPrefix(query, "?")) {
		if masking.IsSecretName(p.Name) {
			return true
		}
	}
	c := &s.Credential
	return c.Header.Name != "" || len(c.Headers)+len(c.Query) > 0 || anyPlaceholder.MatchString(path)
}

// keyInSegment decodes a segment, and drops the braces that remain if a key is pasted into a vendor's placeholder.
func keyInSegment(segment string) string {
	value, _ := url.PathUnescape(segment) // an invalid segment is empty, and so no key
	return strings.Trim(value, "${}")
}

// looksGenerated tells random characters from a name such as SalesforceMCPServerV2, by how often capitals or digits begin and digits end.
func looksGenerated(value string) bool {
	const minChanges = 5
	changes := 0
	for i := 1; i < len(value); i++ {
		switch classOf(value[i-1]) + classOf(value[i]) {
		case "aA", "a0", "A0", "0a", "0A":
			changes++
		}
	}
	return changes >= minChanges
}

func classOf(c byte) string {
	switch {
	case 'a' <= c && c <= 'z':
		return "a"
	case 'A' <= c && c <= 'Z':
		return "A"
	case '0' <= c && c <= '9':
		return "0"
	}
	return "-"
}

func (c *CredentialSpec) canSealPath() bool {
	return c.Source() == raftfsm.SourceNone || c.Source() == raftfsm.SourceSharedKey
}

// newKeys returns the recognized keys that stored does not have in clear. stored may be nil.
func (s *UpstreamSpec) newKeys(stored *Upstream) []clearKey {
	return slices.DeleteFunc(s.clearKeys(), func(k clearKey) bool {
		switch {
		case !k.isRecognized || stored == nil:
			return !k.isRecognized
		case k.header != "":
			return stored.Spec.PlainHeaders[http.CanonicalHeaderKey(k.header)] == k.written
		}
		return slices.Contains(stored.Spec.segments(), k.written)
	})
}

// HasKeyInHeader reports whether a plain header has a recognized key.
func (s *UpstreamSpec) HasKeyInHeader() bool {
	return slices.ContainsFunc(s.clearKeys(), func(k clearKey) bool { return k.header != "" })
}

// SealNewKeys moves the recognized keys that stored does not have to the credential, and returns a note about each. stored may be nil.
func (s *UpstreamSpec) SealNewKeys(stored *Upstream) (notes []string) {
	return s.seal(s.newKeys(stored))
}

// SealPathKeys moves the recognized and the suspected keys in the URL's path to the credential.
func (s *UpstreamSpec) SealPathKeys() {
	s.seal(slices.DeleteFunc(s.clearKeys(), func(k clearKey) bool { return k.header != "" }))
}

// seal replaces the lists and maps that it changes, so that it can be tried on a copy of s.
func (s *UpstreamSpec) seal(keys []clearKey) (notes []string) {
	c := &s.Credential
	for _, k := range keys {
		switch {
		case k.header != "":
			s.PlainHeaders = maps.Clone(s.PlainHeaders)
			delete(s.PlainHeaders, k.header)
			c.setHeaderKey(k.header, NewSecret(crypto.SecretString(k.written)))
			notes = append(notes, "the header "+k.header+" has a key, which is sealed in spec.credential, and masked in responses")
		case c.canSealPath():
			placeholder := PathPlaceholder(s.addPathKey(keyInSegment(k.written)))
			s.setSegment(k.position, placeholder)
			notes = append(notes, "the URL's path has a key, which is sealed in spec.credential.path, shown as "+placeholder+
				", and masked in responses")
		default:
			continue
		}
		if c.Source() == raftfsm.SourceNone {
			c.Grant = raftfsm.GrantStatic
		}
	}
	return notes
}

// setHeaderKey adds a header to the credential, or replaces its stored value.
func (c *CredentialSpec) setHeaderKey(name string, value Secret) {
	isReplaced := func(h StaticHeader) bool { return strings.EqualFold(h.Name, name) && h.Value.stored }
	c.Headers = slices.Clone(c.Headers)
	if isReplaced(c.Header) {
		c.Header.Value = value
	} else if i := slices.IndexFunc(c.Headers, isReplaced); i >= 0 {
		c.Headers[i].Value = value
	} else {
		c.Headers = append(c.Headers, StaticHeader{Name: name, Value: value})
	}
}

// addPathKey stores a value in credential.path, and returns its name. It replaces a key whose placeholder has left the URL, because a new
// URL from the vendor has the new key in that place.
func (s *UpstreamSpec) addPathKey(value string) (name string) {
	keys := slices.Clone(s.Credential.Path)
	i := slices.IndexFunc(keys, func(key StaticHeader) bool {
		return !strings.Contains(s.URL, PathPlaceholder(key.Name)) && key.Value.Ref() == nil
	})
	if i < 0 {
		name = "key"
		for n := 2; slices.Contains(namesOf(keys), name) || strings.Contains(s.URL, PathPlaceholder(name)); n++ {
			name = "key" + strconv.Itoa(n)
		}
		i = len(keys)
		keys = append(keys, StaticHeader{Name: name})
	}
	keys[i].Value = NewSecret(crypto.SecretString(value))
	s.Credential.Path = keys
	return keys[i].Name
}

// CheckNewKeys returns the problems for which a node refuses to replace stored, which may be nil. They are not part of Validate, because
// the document of an upstream that already has them must remain valid.
func (s *UpstreamSpec) CheckNewKeys(stored *Upstream) Problems {
	problems := s.describeKeys(s.newKeys(stored))
	for i := range problems {
		problems[i].NeedsSecret = true // so that a rollback skips the upstream
	}
	isPathStored := stored != nil && slices.Equal(s.segments(), stored.Spec.segments()) &&
		slices.Equal(namesOf(s.Credential.Path), namesOf(stored.Spec.Credential.Path))
	if problem := s.PlaceholderProblem(); problem != "" && !isPathStored {
		problems.add("/spec/url", "%s", problem)
	}
	if _, _, query := splitPath(s.URL); queryPlaceholder.MatchString(query) {
		problems.add("/spec/url", "has a placeholder in its query, which the server would get as it is: "+
			"write the key itself, which is then sealed, or give the parameter in spec.credential.query")
	}
	return problems
}

// KeyAdvice tells how to seal the recognized and the suspected keys.
func (s *UpstreamSpec) KeyAdvice() Problems { return s.describeKeys(s.clearKeys()) }

// describeKeys returns a problem for each header, and one for the path. They show the fields to write instead, and never quote a key.
func (s *UpstreamSpec) describeKeys(keys []clearKey) (p Problems) {
	const rule = "which is refused unless it is stored already, because it would be in clear"
	const value = "value: {valueFrom: {env: VARIABLE}}"
	var grant string
	if s.Credential.Source() == raftfsm.SourceNone {
		grant = ", with grant: static"
	}
	var inPath []clearKey
	for _, k := range keys {
		if k.header == "" {
			inPath = append(inPath, k)
			continue
		}
		p.add(plainHeaderPointer(k.header), "is a key, %s: remove it, and add {name: %s, %s} to spec.credential.headers%s",
			rule, k.header, value, grant)
	}
	if inPath == nil {
		return p
	}
	if !s.Credential.canSealPath() {
		p.add("/spec/url", "has a key in its path, %s: send it in spec.credential.headers, "+
			"or in spec.credential.path, which needs grant: static without eachUser", rule)
		return p
	}
	finding := "may have a key in its path, which every viewer and backup can read. If it is no id"
	if slices.ContainsFunc(inPath, func(k clearKey) bool { return k.isRecognized }) {
		finding = "has a key in its path, " + rule + ". Instead"
		inPath = slices.DeleteFunc(s.newKeys(nil), func(k clearKey) bool { return k.header != "" }) // so that no stored key is quoted
	}
	sealed := *s
	sealed.seal(inPath)
	var entries []string
	for _, k := range inPath {
		entries = append(entries, fmt.Sprintf("{name: %s, %s}", strings.Trim(sealed.segments()[k.position], "{}"), value))
	}
	p.add("/spec/url", "%s, write the path as %s, and add %s to spec.credential.path%s",
		finding, strings.Join(sealed.segments(), "/"), strings.Join(entries, " and "), grant)
	return p
}

// HideKeys replaces the recognized keys with [hidden], and reports whether there were any.
func (s *UpstreamSpec) HideKeys() bool {
	keys := s.newKeys(nil)
	for _, k := range keys {
		if k.header == "" {
			s.setSegment(k.position, raftfsm.Hidden)
			continue
		}
		s.PlainHeaders = maps.Clone(s.PlainHeaders) // the map may belong to the replicated state
		s.PlainHeaders[k.header] = raftfsm.Hidden
	}
	return len(keys) > 0
}

// HideKeysIn replaces the recognized keys of s with [hidden] in a text that may quote them.
func (s *UpstreamSpec) HideKeysIn(text string) string {
	for _, k := range s.newKeys(nil) {
		text = strings.ReplaceAll(text, k.written, raftfsm.Hidden)
	}
	return text
}

// RestoreHiddenKeys undoes HideKeys, so that a reader's export can be applied. stored may be nil.
func (s *UpstreamSpec) RestoreHiddenKeys(stored *Upstream) (p Problems) {
	old := cmp.Or(stored, new(Upstream)).Spec
	shown := old
	shown.HideKeys()
	missing := func(pointer string) {
		const message = "has [hidden], which stands only for a key that is stored in the same place: give the key in spec.credential"
		p = append(p, Problem{Pointer: pointer, Message: message, NeedsSecret: true})
	}
	for _, name := range slices.Sorted(maps.Keys(s.PlainHeaders)) {
		switch canonical := http.CanonicalHeaderKey(name); {
		case s.PlainHeaders[name] != raftfsm.Hidden:
		case shown.PlainHeaders[canonical] == raftfsm.Hidden && raftfsm.Origin(s.URL) == raftfsm.Origin(old.URL):
			s.PlainHeaders[name] = old.PlainHeaders[canonical]
		default:
			missing(plainHeaderPointer(name))
		}
	}
	if !slices.Contains(s.segments(), raftfsm.Hidden) {
		return p
	}
	// The restored document must hide the keys again. Otherwise a viewer could read one from a dry run with another grant.
	written := s.URL
	_, _, query := splitPath(written)
	origin, path, _ := splitPath(old.URL)
	s.URL = origin + path + query
	again := *s
	if again.HideKeys(); again.URL != written {
		missing("/spec/url")
	}
	return p
}
