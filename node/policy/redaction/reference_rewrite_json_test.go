package redaction_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// MaxBytes is the size of the largest message that can be redacted. A larger one is withheld.
const MaxBytes = 4 << 20

// hashBytes is the number of HMAC bytes that replace a hashed value.
const hashBytes = 8

// pass is the state of redacting one message.
type pass struct {
	rules *Rules
	known known
	// values searches the rest of the message for copies of the values of redacted fields.
	values *automaton
	// applied has the names of the redaction rules that have changed this message.
	applied []string
	changed bool
}

// begin parses a message and returns the state for redacting it.
func (r *Rules) begin(v jsontext.Value) (*pass, *node, error) {
	for _, rule := range r.rules {
		if rule.broken != nil {
			return nil, nil, &Error{rule.Name, rule.broken.Error()}
		}
	}
	if len(v) > MaxBytes {
		return nil, nil, &Error{r.rules[0].Name, fmt.Sprintf("the message has more than %d bytes", MaxBytes)}
	}
	n, err := parse(v)
	if err != nil {
		return nil, nil, &Error{r.rules[0].Name, err.Error()}
	}
	return &pass{rules: r, known: known{}}, n, nil
}

// replacement returns the string that the given rule substitutes for sensitive text, such as a mask or a hash.
func (p *pass) replacement(by *rule, label, text string) (string, error) {
	if by.Action == raftfsm.RedactionRefuse {
		return "", &Error{by.Name, "the message contains " + label + " data"}
	}
	p.note(by)
	switch {
	case by.Action == raftfsm.RedactionRemove:
		return "", nil
	// A rule that hashes values falls back to masking if it has no hash key, which can happen after a restore from a backup.
	case by.Action == raftfsm.RedactionMask, len(by.HashKey) == 0:
		return "[" + label + "]", nil
	}
	key, err := by.keys.Open(by.HashKey, keyrings.HashKeyBinding(by.Name))
	if err != nil {
		return "", &Error{by.Name, "this node cannot decrypt the redaction's hash key"}
	}
	sum := hmac.New(sha256.New, key.Expose())
	sum.Write([]byte(text))
	return "[" + label + " " + hex.EncodeToString(sum.Sum(nil)[:hashBytes]) + "]", nil
}

// note records that the given redaction rule has changed the message.
func (p *pass) note(by *rule) {
	p.changed = true
	if !slices.Contains(p.applied, by.Name) {
		p.applied = append(p.applied, by.Name)
	}
}

// mark flags for redaction the values in document that match the rules' JSONPaths. It also remembers those values, so that copies elsewhere
// in the message are redacted too.
func (p *pass) mark(document *node) error {
	var value any
	for _, rule := range p.rules.rules {
		for _, path := range rule.paths {
			if value == nil {
				value = document.value()
			}
			for place := range path.SelectLocated(value).Paths() {
				n := document.at(place)
				if n.by == nil || stricter(rule, n.by) {
					n.by = rule
				}
				p.known.add(n, rule)
				if rule.Action == raftfsm.RedactionRefuse {
					return &Error{rule.Name, "the message has the field " + path.String()}
				}
			}
		}
	}
	return nil
}

// end serializes the redacted message. If nothing was hidden, it returns the original bytes.
func (p *pass) end(v jsontext.Value, n *node) (jsontext.Value, []string, error) {
	p.values = newAutomaton(p.known)
	out, err := p.write(nil, n)
	if err != nil {
		return nil, nil, err
	}
	if !p.changed {
		return v, nil, nil
	}
	return out, p.applied, nil
}

func (p *pass) write(dst []byte, n *node) ([]byte, error) {
	switch {
	case n.fixed:
		return n.plain(dst), nil
	case n.by != nil:
		instead, err := p.replacement(n.by, hidden, n.whole())
		return quote(dst, instead), err
	}
	switch n.kind {
	case '"':
		text, err := p.text(n)
		return quote(dst, text), err
	case '0':
		return p.number(dst, n.text)
	case '{':
		return p.object(dst, n)
	case '[':
		return p.array(dst, n)
	}
	return append(dst, n.text...), nil
}

// whole returns a scalar's text, or the JSON of an object or array.
func (n *node) whole() string {
	if n.kind == '{' || n.kind == '[' {
		return string(n.plain(nil))
	}
	return n.text
}

// plain appends n to dst without redaction.
func (n *node) plain(dst []byte) []byte {
	switch n.kind {
	case '"':
		return quote(dst, n.text)
	case '{', '[':
		dst = append(dst, byte(n.kind))
		for i, item := range n.items {
			if i > 0 {
				dst = append(dst, ',')
			}
			if n.kind == '{' {
				dst = append(quote(dst, n.names[i]), ':')
			}
			dst = item.plain(dst)
		}
		// Adding 2 turns an opening bracket into its closing bracket: in ASCII, '}' is '{'+2 and ']' is '['+2.
		return append(dst, byte(n.kind)+2)
	}
	return append(dst, n.text...)
}

func (p *pass) array(dst []byte, n *node) ([]byte, error) {
	dst = append(dst, '[')
	first := true
	for _, item := range n.items {
		if p.removes(item) {
			continue
		}
		if !first {
			dst = append(dst, ',')
		}
		first = false
		var err error
		if dst, err = p.write(dst, item); err != nil {
			return nil, err
		}
	}
	return append(dst, ']'), nil
}

// removes reports whether a redaction rule deletes the value n instead of masking it. If so, it records that the rule was applied.
func (p *pass) removes(n *node) bool {
	if n.by == nil || n.by.Action != raftfsm.RedactionRemove {
		return false
	}
	p.note(n.by)
	return true
}

func (p *pass) object(dst []byte, n *node) ([]byte, error) {
	dst = append(dst, '{')
	first := true
	var taken names
	for i, item := range n.items {
		if p.removes(item) {
			continue
		}
		name, err := p.name(n, i, &taken)
		if err != nil {
			return nil, err
		}
		if !first {
			dst = append(dst, ',')
		}
		first = false
		if dst, err = p.write(append(quote(dst, name), ':'), item); err != nil {
			return nil, err
		}
	}
	return append(dst, '}'), nil
}

// name returns the redacted name of the i-th member, made unique within its object.
func (p *pass) name(n *node, i int, taken *names) (string, error) {
	was := n.names[i]
	if n.envelope {
		return was, nil
	}
	name, err := p.hide(was, inName)
	if err != nil || name == was {
		return was, err
	}
	if *taken == nil {
		*taken = namesOf(n)
	}
	return taken.reserve(name), nil
}

// names has the member names of one JSON object, to keep them unique after redaction. Each name maps to the last number that was appended
// to tell its duplicates apart, as in "[email] 2".
type names map[string]int

func namesOf(n *node) names {
	taken := make(names, len(n.names))
	for _, name := range n.names {
		taken[name] = 1
	}
	return taken
}

// reserve reserves and returns name, with a numeric suffix if it is already in use.
func (taken names) reserve(name string) string {
	next := name
	for taken[next] != 0 {
		taken[name]++
		next = name + " " + strconv.Itoa(taken[name])
	}
	taken[next] = 1
	return next
}

// text redacts a string. If the string contains JSON, it is redacted structurally so that it remains valid JSON.
func (p *pass) text(n *node) (string, error) {
	if n.inner == nil {
		return p.hide(n.text, inText)
	}
	before := p.changed
	p.changed = false
	inner, err := p.write(nil, n.inner)
	if err != nil {
		return "", err
	}
	if p.changed {
		return string(inner), nil
	}
	p.changed = before
	return p.hide(n.text, inDocument)
}

// number appends a JSON number to dst. If the number is sensitive, it appends the redacted form as a JSON string instead.
func (p *pass) number(dst []byte, text string) ([]byte, error) {
	read := integral(text)
	out, err := p.hide(read, inNumber)
	if err != nil || out != read {
		return quote(dst, out), err
	}
	return append(dst, text...), nil
}

// integral rewrites an integer such as 1.5e3 in plain digits, so that patterns match it. Other numbers are returned unchanged.
func integral(text string) string {
	const longest, maxExponent = 64, 40
	at := strings.IndexAny(text, "eE")
	if (at < 0 && !strings.Contains(text, ".")) || len(text) > longest {
		return text
	}
	if at >= 0 {
		if e, err := strconv.Atoi(text[at+1:]); err != nil || e > maxExponent || e < -maxExponent {
			return text
		}
	}
	n, ok := new(big.Rat).SetString(text)
	if !ok || !n.IsInt() {
		return text
	}
	return n.Num().String()
}

func quote(dst []byte, text string) []byte {
	out, err := jsontext.AppendQuote(dst, text)
	if err != nil {
		// Quoting fails on invalid UTF-8, which a truncated string can contain. Replace the invalid bytes and try again.
		out, _ = jsontext.AppendQuote(dst, strings.ToValidUTF8(text, "\uFFFD"))
	}
	return out
}
