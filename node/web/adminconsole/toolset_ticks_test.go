package adminconsole

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
)

func TestTickingChangesOnlyTheChangedBoxes(t *testing.T) {
	const noTicks = `{"include":[{"upstream":"c*"},{"upstream":"crm","labels":{"a":"b"}},{"upstream":"*","tools":["a"]}],` +
		`"items":[{"tool":"crm/*","pinned":true},{"prompt":"crm/a"}]}`
	for name, c := range map[string]struct{ spec, was, is, want string }{
		"a tool and a server":          {`{}`, "", "crm/a wiki", `{"include":[{"upstream":"wiki"}],"items":[{"tool":"crm/a"}]}`},
		"patterns, labels and prompts": {noTicks, "crm crm/a crm/* c*", "", noTicks},
		"the last tool of an entry":    {`{"include":[{"upstream":"crm","tools":["a"]}]}`, "crm/a", "", `{}`},
		"every spelling":               {`{"include":[{"tools":["crm/a","crm__a"]}],"items":[{"tool":"crm/a"}]}`, "crm/a", "", `{}`},
		"a tool beside a pattern": {
			`{"include":[{"upstream":"crm","tools":["a","get_*"]}]}`, "crm/a", "", `{"include":[{"upstream":"crm","tools":["get_*"]}]}`,
		},
		"a tool beside a prompt": {
			`{"include":[{"upstream":"crm","tools":["a"],"prompts":["a"]}]}`, "crm/a", "", `{"include":[{"upstream":"crm","prompts":["a"]}]}`,
		},
		"a server, but not its renamed tool": {
			`{"include":[{"upstream":"crm"}],"items":[{"tool":"crm/a","name":"x"}]}`, "crm crm/a", "crm/a",
			`{"items":[{"tool":"crm/a","name":"x"}]}`,
		},
		"a colleague has removed a, and added b and c": {
			`{"items":[{"tool":"crm/b"},{"tool":"crm/c"}]}`, "crm/a", "crm/a crm/c", `{"items":[{"tool":"crm/b"},{"tool":"crm/c"}]}`,
		},
	} {
		var spec manifest.ToolsetSpec
		if err := json.Unmarshal([]byte(c.spec), &spec); err != nil {
			t.Fatal(err)
		}
		edited := compareTicks(strings.Fields(c.was), strings.Fields(c.is)).applyTo(spec)
		if got, _ := json.Marshal(edited); string(got) != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
		if got, _ := json.Marshal(spec); string(got) != c.spec {
			t.Errorf("%s: the original became %s, want it unchanged", name, got)
		}
	}
}
