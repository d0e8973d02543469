package manifest

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

func TestDecodingAPolicyDiscardsItsGeneratedCedarTextUnlessThatWasEdited(t *testing.T) {
	for name, c := range map[string]struct {
		from, to    string
		wantDropped bool
	}{
		"no edit":           {"", "", true},
		"edited rule":       {`"u/t"`, `"u/other"`, true},
		"trimmed text":      {`)\n"`, `)"`, true},
		"edited text":       {"permit", "forbid", false},
		"appended text":     {`)\n"`, `)\nforbid (principal, action, resource);"`, false},
		"rules are removed": {`{"agents":["A"],"tools":["u/t"]}`, "", false},
	} {
		p := &Policy{
			Envelope: Envelope{APIVersion: APIVersion, Kind: KindPolicy},
			Spec:     PolicySpec{Allow: []Rule{{Agents: []string{"A"}, Tools: []string{"u/t"}}}, Cedar: "permit (principal, action, resource);\n"},
		}
		MarkTranslation(p)
		printed, _ := json.Marshal(p)
		if !strings.Contains(string(printed), c.from) {
			t.Fatalf("%s: %s lacks %s", name, printed, c.from)
		}
		r, err := Decode([]byte(strings.Replace(string(printed), c.from, c.to, 1)))
		if err != nil {
			t.Fatal(err)
		}
		if text := r.(*Policy).Spec.Cedar; (text == "") != c.wantDropped {
			t.Errorf("%s: got the text %q, want dropped = %v", name, text, c.wantDropped)
		}
	}
}

// A client of 0.7.0 prints a rule without its `after`, and marks the translation with a plain checksum. The text must reach the node,
// which then sees that it contradicts the rule.
func TestTranslationOfAfterIsKeptUnderTheMarkOfAnOlderClient(t *testing.T) {
	text := translationMark + "deny with after\nforbid (principal, action, resource);"
	p := &Policy{Spec: PolicySpec{Deny: []Rule{{Everyone: true, Tools: []string{"u/t"}}}, Cedar: text}}
	MarkTranslation(p)
	normalize(p)
	if p.Spec.Cedar != "" {
		t.Errorf("the text %q is kept under this version's mark", p.Spec.Cedar)
	}
	p.Spec.Cedar = fmt.Sprintf("%s\n%sdeny; edit the rules instead (checksum %.4x)\n", text, translationMark, sha256.Sum256([]byte(text)))
	normalize(p)
	if p.Spec.Cedar == "" {
		t.Error("the text is dropped under the mark of 0.7.0")
	}
}
