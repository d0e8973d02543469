package clusterlog

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/node/audit"
)

func TestInvalidSearchResultsFromAnotherNodeAreRefused(t *testing.T) {
	const record = `{"record":{"node":"e"}}` + "\n"
	for name, c := range map[string]struct {
		stream  string
		records int
		err     string
	}{
		"complete":     {record + record + "{}\n", 2, "<nil>"},
		"truncated":    {record + record[:9], 1, "interrupted"},
		"no last line": {record, 1, "interrupted"},
		"another node": {`{"record":{"node":"v"}}` + "\n", 0, "records of another node"},
		"too many":     {strings.Repeat(record, 3), 2, "more records than were requested"},
		"too long":     {`{"record":{"node":"e","reason":"` + strings.Repeat("x", maxStreamedLine) + `"}}` + "\n{}\n", 0, "too long"},
	} {
		records, q := 0, readRequest{Filter: audit.Filter{Limit: 2}}
		err := readRecords(strings.NewReader(c.stream), "e", q, func(audit.Record) bool { records++; return true })
		if records != c.records || !strings.Contains(fmt.Sprint(err), c.err) {
			t.Errorf("%s: got %d records and the error %v, want %d and %q", name, records, err, c.records, c.err)
		}
	}
}
