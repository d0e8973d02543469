package redaction

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"
	"math"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// MaxBytes is the size of the largest message that can be redacted. A larger one is withheld.
	MaxBytes = 16 << 20
	// maxCostlyBytes limits the work that takes many times the memory of its input. A larger message is withheld if a field needs a tree
	// of it, or if more than this many bytes of it are to be hidden.
	maxCostlyBytes = 4 << 20
	// matchOverhead is the number of bytes that each match counts in addition to its length.
	matchOverhead = 16
	// maxPooledBytes is the size of the largest message whose buffers are reused.
	maxPooledBytes = 1 << 20
)

// hashBytes is the number of HMAC bytes that replace a hashed value.
const hashBytes = 8

// pass is the state of redacting one message.
type pass struct {
	outcome
	rules   *Rules
	dst     []byte     // what the output is appended to
	values  *automaton // finds other occurrences of the values that fields have selected
	budget  int        // how many more bytes may be hidden
	spans   []span     // a buffer for hide
	matches []match    // a buffer for find
	hashes  map[*rule]hash.Hash
	buffers *scratch // nil for a text that is not part of a message
	// mask is the latest mask, and maskLabel is its label.
	mask, maskLabel string
	// onHidden, if it is set, gets each text that is replaced.
	onHidden func(text string)

	method string // of a request or notification
	// structured and isError describe these members of a result. They are only known if a rule has fields.
	structured structure
	isError    bool
	isDropped  bool
}

// outcome is what a pass has decided so far. It is restored when a string that began like JSON turns out to be plain text.
type outcome struct {
	applied []string // the names of the rules that hid something
	count   int      // how often they did
	err     error    // the first reason to withhold the message
}

// redact applies the rules to a message. If nothing was hidden, it returns the original bytes.
func (p *pass) redact(v jsontext.Value, as role) (jsontext.Value, []string, error) {
	if err := p.rules.check(len(v)); err != nil {
		return nil, nil, err
	}
	p.budget = math.MaxInt
	if len(v) > maxCostlyBytes {
		p.budget = maxCostlyBytes
	}
	text := string(v)
	isUTF8, hasFormatting := inspectUTF8(text)
	if !isUTF8 { // as in a truncated string
		text = strings.Map(func(c rune) rune { return c }, text) // replaces each invalid byte by U+FFFD
	}
	buffers, ok := p.rules.scratches.Get().(*scratch)
	if !ok {
		buffers = new(scratch)
	}
	buffers.isUnformatted = !hasFormatting
	p.buffers = buffers
	defer func() {
		buffers.names = nil // the names would keep the message in memory
		if len(v) <= maxPooledBytes {
			p.rules.scratches.Put(buffers)
		}
	}()
	w := rewriter{pass: p, scanner: scanner{scratch: buffers, text: text}, out: p.dst}
	isValid := true
	if p.rules.hasPaths {
		w.marks, isValid = p.selectFields(w.scanner, as)
	}
	first := p.rules.rules[0].Name
	switch {
	case !isValid || (p.err == nil && !w.document(as)):
		const reason = "read JSON: the message is malformed, repeats a member name or nests deeper than %d levels"
		return nil, nil, &Error{first, fmt.Sprintf(reason, mcp.MaxDepth)}
	case p.err != nil:
		return nil, nil, p.err
	case p.budget < 0:
		return nil, nil, &Error{first, fmt.Sprintf("more than %d bytes of the message would have to be hidden", maxCostlyBytes)}
	case p.isDropped:
		return nil, p.applied, nil
	case p.rules.hasLiterals:
		if err := p.rules.checkLiteralsMasked(w.output()[len(p.dst):]); err != nil {
			return nil, nil, err
		}
	}
	if p.count == 0 {
		return v, nil, nil
	}
	return w.output(), p.applied, nil
}

// check returns an *Error if the rules cannot redact a message of this size.
func (r *Rules) check(size int) error {
	for _, rule := range r.rules {
		switch {
		case rule.broken != nil:
			return &Error{rule.Name, rule.broken.Error()}
		case size > MaxBytes:
			return &Error{rule.Name, fmt.Sprintf("the message has more than %d bytes", MaxBytes)}
		case size > maxCostlyBytes && slices.ContainsFunc(rule.fields, (*field).needsTree):
			return &Error{rule.Name, fmt.Sprintf(
				"the message has more than %d bytes, the limit for fields with a filter, a slice or a negative index", maxCostlyBytes,
			)}
		}
	}
	return nil
}

// spend charges a match to the budget. If it returns false, the message will be withheld, so the match need not be stored.
func (p *pass) spend(size int) bool {
	if p.budget >= 0 {
		p.budget -= size + matchOverhead
	}
	return p.budget >= 0
}

// withhold records that a rule withholds the whole message.
func (p *pass) withhold(by *rule, reason string) {
	if p.err == nil {
		p.err = &Error{by.Name, reason}
	}
}

// note records that a rule has hidden something.
func (p *pass) note(by *rule) {
	p.count++
	if !slices.Contains(p.applied, by.Name) {
		p.applied = append(p.applied, by.Name)
	}
}

// replacement returns what takes the place of text, such as a mask or a hash. by is the rule that hides it.
func (p *pass) replacement(by *rule, label, text string) string {
	p.note(by)
	if p.onHidden != nil {
		p.onHidden(text)
	}
	switch {
	case by.Action == raftfsm.RedactionRefuse:
		p.withhold(by, "the message contains "+label+" data")
		return ""
	case by.Action == raftfsm.RedactionRemove:
		return ""
	case by.Action == raftfsm.RedactionMask, len(by.HashKey) == 0: // mask if the hash key was lost in a restore
		if p.mask == "" || label != p.maskLabel { // a message usually has many values of one class
			p.maskLabel, p.mask = label, "["+label+"]"
		}
		return p.mask
	}
	sum := p.hashes[by]
	if sum == nil {
		key, err := by.keys.Open(by.HashKey, keyrings.HashKeyBinding(by.Name))
		if err != nil {
			p.withhold(by, "this node cannot decrypt the redaction's hash key")
			return ""
		}
		if sum = hmac.New(sha256.New, key.Expose()); p.hashes == nil {
			p.hashes = map[*rule]hash.Hash{}
		}
		p.hashes[by] = sum
	}
	sum.Reset()
	sum.Write([]byte(text))
	return "[" + label + " " + hex.EncodeToString(sum.Sum(nil)[:hashBytes]) + "]"
}
