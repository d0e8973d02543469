// Package redaction hides data in MCP messages. Field rules select data by JSONPath (RFC 9535), and classes and patterns find it by its
// format.
//
// Content that cannot be inspected is withheld: images always, and free text if a field rule applies.
//
// A message is redacted while it is scanned, without a tree: see rewriter. If a rule has fields, a selector scans the message first.
package redaction

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/internal/textscan"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Source provides the replicated state that holds the redactions.
type Source interface{ Read() raftfsm.View }

// Opener decrypts the HMAC keys of redactions that hash.
type Opener interface {
	Open(sealed []byte, b crypto.Binding) (crypto.Secret, error)
}

// Engine selects the current redaction rules that apply to a call. It is safe for concurrent use.
type Engine struct {
	source  Source
	keys    Opener
	classes func() map[string]search // compiles the built-in classes once
	mu      sync.Mutex               // serialises the making of snapshots
	current atomic.Pointer[compiled]

	scratches sync.Pool // reusable *scratch values
}

// New returns an engine that reads its rules from source. keys decrypts the rules' HMAC keys, and must be the keyring named "session".
func New(source Source, keys Opener) *Engine {
	return &Engine{source: source, keys: keys, classes: sync.OnceValue(classes)}
}

// compiled is a snapshot of all rules.
type compiled struct {
	index uint64 // the log index of the view that was compiled
	watch raftfsm.Watch
	rules []storedRule
}

// storedRule is a redaction that is compiled for the first call to which it applies, so that other calls never wait for that.
type storedRule struct {
	*raftfsm.Redaction
	compiled func() *rule
}

// rule is a redaction with its paths and patterns compiled.
type rule struct {
	*raftfsm.Redaction
	strictness int // the index of its action in Actions
	fields     []*field
	detectors  []detector
	keys       Opener
	// broken is set if this version cannot compile the rule. Every message that the rule applies to is then withheld.
	broken error
}

func (e *Engine) compile(r *raftfsm.Redaction, known map[string]search) *rule {
	c := &rule{Redaction: r, keys: e.keys}
	for _, text := range r.Fields {
		path, err := parsePath(text)
		if err != nil {
			c.broken = fmt.Errorf("field %s: %w", text, err)
			return c
		}
		c.fields = append(c.fields, newField(c, path))
	}
	for _, name := range r.Classes {
		search, ok := known[name]
		if !ok {
			c.broken = fmt.Errorf("this version does not know the class %s", name)
			return c
		}
		c.detectors = append(c.detectors, detector{
			name: name, search: search, readsSyntax: name == ClassSecret, decodesURLs: name == classEmail, staysInTokens: true,
		})
	}
	for _, p := range r.Patterns {
		search, err := parsePattern(p.Expression)
		if err != nil {
			c.broken = fmt.Errorf("pattern %s: %w", p.Name, err)
			return c
		}
		c.detectors = append(c.detectors, detector{name: p.Name, search: search, staysInTokens: patternStaysInTokens(p.Expression, search)})
	}
	c.strictness = slices.Index(Actions(), r.Action)
	if c.strictness < 0 {
		c.broken = fmt.Errorf("this version does not know the action %s", r.Action)
	}
	return c
}

// Actions returns the redaction actions, from the mildest to the strictest.
func Actions() []raftfsm.RedactionAction {
	return []raftfsm.RedactionAction{raftfsm.RedactionHash, raftfsm.RedactionMask, raftfsm.RedactionRemove, raftfsm.RedactionRefuse}
}

// Version is the redactions of one view of the state. The zero value stands for the current ones.
type Version struct{ compiled *compiled }

// Selected yields the redactions that apply to a call, without compiling them. v must not be zero.
func (v Version) Selected(q Call) iter.Seq[*raftfsm.Redaction] {
	return func(yield func(*raftfsm.Redaction) bool) {
		for _, r := range v.compiled.rules {
			if r.appliesTo(q) && !yield(r.Redaction) {
				return
			}
		}
	}
}

// At returns the redactions in a view. A redaction that has not changed is not compiled again.
func (e *Engine) At(view raftfsm.View) Version {
	if c := e.current.Load(); c != nil && c.index <= view.Index() && !c.watch.Fired() {
		return Version{c}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	last := e.current.Load()
	watch := view.WatchRedactions()
	if last != nil && last.watch == watch {
		return Version{last}
	}
	known := map[*raftfsm.Redaction]func() *rule{} // records are replaced and never modified
	if last != nil {
		for _, r := range last.rules {
			known[r.Redaction] = r.compiled
		}
	}
	c := &compiled{index: view.Index(), watch: watch}
	for r := range view.Redactions() {
		compile, ok := known[r]
		if !ok {
			compile = sync.OnceValue(func() *rule { return e.compile(r, e.classes()) })
		}
		c.rules = append(c.rules, storedRule{r, compile})
	}
	if last == nil || last.watch.Fired() {
		e.current.Store(c)
	}
	return Version{c}
}

// Call describes a call, for selecting the rules that apply to it.
type Call struct {
	Agent string
	// User is the user that the agent acts for, if any.
	User string
	// Facts describe User. A rule for a group applies to everybody who may be in it.
	person.Facts
	Upstream string
	// Tool is the called tool, or empty for prompts and resources. AnyTool is set for a stream that can carry data from any tool.
	Tool    string
	AnyTool bool
	// Arguments selects the rules for data sent to the upstream, instead of data received from it.
	Arguments bool
	// Version selects the redactions among which the rules are looked up.
	Version Version
	// Omits, if set, reports whether a redaction is left out.
	Omits func(*raftfsm.Redaction) bool
}

func (q Call) isOfTool(name string) bool {
	return q.Tool != "" && toolname.SelectsWithin(name, q.Upstream, q.Tool)
}

// Rules is the set of redaction rules that apply to one call.
type Rules struct {
	rules                   []*rule
	hasPaths                bool // at least one rule selects fields by JSONPath
	hasSecrets              bool // at least one rule has ClassSecret, which hasClasses does not count
	hasClasses, hasPatterns bool
	hasLiterals             bool // the rules come from MaskLiterals
	staysInTokens           bool // every detector does
	scratches               *sync.Pool
}

func (r *Rules) add(rule *rule) {
	leavesTokens := slices.ContainsFunc(rule.detectors, func(d detector) bool { return !d.staysInTokens })
	r.staysInTokens = (r.staysInTokens || r.rules == nil) && !leavesTokens
	r.rules = append(r.rules, rule)
	r.hasPaths = r.hasPaths || len(rule.fields) > 0
	for _, name := range rule.Classes {
		r.hasSecrets = r.hasSecrets || name == ClassSecret
		r.hasClasses = r.hasClasses || name != ClassSecret
	}
	r.hasPatterns = r.hasPatterns || len(rule.Patterns) > 0
}

// fields yields the fields of all rules.
func (r *Rules) fields() iter.Seq[*field] {
	return func(yield func(*field) bool) {
		for _, rule := range r.rules {
			for _, f := range rule.fields {
				if !yield(f) {
					return
				}
			}
		}
	}
}

// mayDetect rules out most texts in which no class or pattern matches.
func (r *Rules) mayDetect(text string, in place) bool {
	isSearched := r.hasSecrets && in != inDocument && mayHaveSecret(text)
	return r.hasPatterns || isSearched || (r.hasClasses && textscan.HasDigitOrAt(text))
}

// For returns the rules that apply to q, or nil if there are none.
func (e *Engine) For(q Call) *Rules {
	if q.Version.compiled == nil {
		q.Version = e.At(e.source.Read())
	}
	var found *Rules
	for _, r := range q.Version.compiled.rules {
		if !r.appliesTo(q) || (q.Omits != nil && q.Omits(r.Redaction)) {
			continue
		}
		if found == nil {
			found = &Rules{scratches: &e.scratches}
		}
		found.add(r.compiled())
	}
	return found
}

func (r storedRule) appliesTo(q Call) bool {
	return r.Arguments == q.Arguments && q.IsSelectedBy(r.Agents, r.Groups, r.Upstreams, r.Tools)
}

// IsSelectedBy reports whether a redaction or a check with these lists applies to the call. See raftfsm.Redaction.
func (q Call) IsSelectedBy(agents, groups, upstreams, tools []string) bool {
	if len(upstreams) > 0 && !slices.Contains(upstreams, q.Upstream) {
		return false
	}
	if len(tools) > 0 && !q.AnyTool && !slices.ContainsFunc(tools, q.isOfTool) {
		return false
	}
	if len(agents)+len(groups) == 0 || slices.Contains(agents, q.Agent) {
		return true
	}
	idp, _, _ := strings.Cut(q.User, "#")
	return slices.ContainsFunc(groups, func(group string) bool {
		return q.MayBeIn(group) && strings.HasPrefix(group, idp+"#")
	})
}

// Error reports that a rule withholds a whole message.
type Error struct {
	Rule   string
	Reason string
}

func (e *Error) Error() string { return "redaction " + e.Rule + " withholds it: " + e.Reason }

// firstFieldRule returns the first rule that selects fields by JSONPath. Unstructured content is withheld in that rule's name.
func (r *Rules) firstFieldRule() *rule {
	i := slices.IndexFunc(r.rules, func(r *rule) bool { return len(r.fields) > 0 })
	return r.rules[i]
}
