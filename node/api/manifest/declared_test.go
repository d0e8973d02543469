package manifest

import (
	"encoding/json"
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
