package redaction

import (
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/keyformat"
)

// keyInLines follows a private key through an array that has a string for each line, as notebooks, patches and logs do.
type keyInLines struct {
	until int // the offset in the document before which a line continues the key
}

// observe notes whether the element that w has read from the offset from begins or ends a key.
func (k *keyInLines) observe(w *rewriter, from int) {
	element := w.text[from:w.at]
	if !strings.HasPrefix(element, `"`) {
		return
	}
	if isArmor, opensKey := keyformat.ReadArmor(element); isArmor {
		k.until = 0
		if opensKey {
			k.until = w.at + keyformat.LongestKeyHeaders
		}
	}
}

// redact redacts the element at which w is, if it continues a key. Otherwise it reads nothing and returns false.
func (k *keyInLines) redact(w *rewriter) bool {
	if w.at >= k.until || w.peek() != '"' || w.isSelected() {
		return false
	}
	ahead := w.scanner
	line := ahead.quoted().text
	from, ok := keyformat.StartOfKeyLine(line)
	if !ok {
		return false
	}
	w.replaceSecret(ahead.at, line, match{from, len(strings.TrimRight(line, "\r\n"))})
	k.until = w.at + keyformat.LongestKeyHeaders
	return true
}
