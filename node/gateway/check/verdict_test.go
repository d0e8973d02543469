package check

import (
	"fmt"
	"testing"

	"github.com/go-json-experiment/json/jsontext"
)

func TestServicesOwnFindingIsNoReplacement(t *testing.T) {
	original := jsontext.Value(`{"content":[{"type":"text","text":"for kim@corp.example"}]}`)
	for value, isReplacement := range map[string]bool{
		`"clean"`: false, `"NO_MATCH_FOUND"`: false, `true`: false, `false`: false, `0.02`: false, `null`: false, string(original): false,

		`{"content":[]}`: true, `{}`: true, `{"text":"for somebody"}`: true, `[{"type":"text","text":"for somebody"}]`: true,
		`"for somebody"`: true, `"{\"content\":[]}"`: true, `"[email]"`: true, `"REDACTED"`: true, `""`: true,
		`"clean","result":{},"arguments":{}`: true,
	} {
		for member, sent := range map[string]Payload{"result": {Result: original}, "arguments": {Arguments: original}} {
			response := fmt.Appendf(nil, `{"decision":"allow",%q:%s}`, member, value)
			if v, err := parseVerdict(response, sent); (err != nil) != isReplacement || (v.Decision == allow) == isReplacement {
				t.Errorf("parseVerdict(%s) = %v, %v, want it refused as a replacement: %t", response, v, err, isReplacement)
			}
		}
	}
}
