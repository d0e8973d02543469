package redaction

import (
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// shortestRepeatedSecret is the length from which a secret is also masked where nothing marks it as one. A shorter one, such as "admin",
// occurs by chance, and masking it there would reveal it.
const shortestRepeatedSecret = 8

// secretRule is the class secret, without a Redaction that an administrator has written.
var secretRule = sync.OnceValue(func() *rule {
	r := &raftfsm.Redaction{Name: ClassSecret, Classes: []string{ClassSecret}, Action: raftfsm.RedactionMask}
	return new(Engine).compile(r, map[string]search{ClassSecret: searchSecrets()})
})

var storedCopyScratches sync.Pool

// MaskSecrets masks the class secret, and every occurrence of the known values, in a copy of a message that is to be stored. It cannot
// fail: content that is not valid JSON, such as the beginning of a long message, is searched as text. found has the secrets that it has
// recognized. If nothing is masked, it returns content itself.
func MaskSecrets(content []byte, known []string) (masked []byte, found []string) {
	masked, found = maskSecrets(content, known)
	if len(found) > 0 { // the message may repeat a secret without its name
		masked, _ = maskSecrets(content, slices.Concat(known, found))
	}
	return masked, found
}

// FindSecrets returns the secrets that MaskSecrets would recognize.
func FindSecrets(content []byte) []string {
	_, found := maskSecrets(content, nil)
	return found
}

func maskSecrets(content []byte, known []string) (masked []byte, found []string) {
	rules := &Rules{scratches: &storedCopyScratches}
	rules.add(secretRule())
	known = slices.DeleteFunc(slices.Clone(known), func(value string) bool { return len(value) < shortestRepeatedSecret })
	if literals := MaskLiterals([]Literals{{Name: ClassSecret, Texts: known}}); literals != nil {
		literals.rules[0].detectors[0].name = ClassSecret
		rules.add(literals.rules[0])
		rules.hasPatterns = true
	}
	collect := func(secret string) { found = append(found, secret) }
	masked, _, err := (&pass{rules: rules, onHidden: collect}).redact(content, asData)
	if err == nil {
		return masked, found
	}
	text := (&pass{rules: rules, onHidden: collect, budget: math.MaxInt}).hide(strings.ToValidUTF8(string(content), "\uFFFD"), inText)
	if len(found) == 0 {
		return content, nil
	}
	return []byte(text), found
}
