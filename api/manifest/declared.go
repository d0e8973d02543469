package manifest

import (
	"crypto/sha256"
	"fmt"
	"reflect"
	"strings"
	"time"
)

// Declared returns a shallow copy of r without the fields that the node derives: timestamps, status and the translation of rules.
// The result can be edited and applied.
func Declared(r Resource) Resource {
	document := reflect.New(reflect.TypeOf(r).Elem())
	document.Elem().Set(reflect.ValueOf(r).Elem())
	if status := document.Elem().FieldByName("Status"); status.IsValid() {
		status.SetZero()
	}
	r = document.Interface().(Resource)
	r.Head().Metadata.Created, r.Head().Metadata.Modified = time.Time{}, time.Time{}
	DropTranslation(r)
	return r
}

// DropTranslation removes the Cedar text from a policy that has rules, because the text would contradict any edit of the rules.
func DropTranslation(r Resource) {
	if p, ok := r.(*Policy); ok && len(p.Spec.Rules()) > 0 {
		p.Spec.Cedar = ""
	}
}

const translationMark = "// Generated from spec."

// MarkTranslation ends the Cedar text of a policy that has rules with a checksum. Decoding drops a text that still matches it, so the
// rules can be edited any number of times and applied to any cluster, while an edit of the text is not silently lost.
func MarkTranslation(r Resource) {
	if p, ok := r.(*Policy); ok && len(p.Spec.Rules()) > 0 {
		p.Spec.Cedar = p.Spec.withMark(p.Spec.Cedar) + "\n"
	}
}

func (s PolicySpec) withMark(text string) string {
	text = strings.TrimSpace(text)
	mark := translationMark + strings.TrimPrefix(s.RulesPointer(), "/spec/")
	summed := text
	if strings.Contains(text, translationMark) {
		// The text translates a rule with `after`. A client of 0.7.0 drops that field, so the checksum that it appends must not count.
		summed += mark
	}
	return fmt.Sprintf("%s\n%s; edit the rules instead (checksum %.4x)", text, mark, sha256.Sum256([]byte(summed)))
}
