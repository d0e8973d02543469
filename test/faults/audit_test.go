//go:build faults

package faults

import (
	"bytes"
	"encoding/json"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// readAudit returns the calls that a node's audit log shows as forwarded to the upstream, and the total number of records. It skips calls
// that the node refused just before forwarding, and calls whose outcome was not recorded.
func readAudit(node int, dir string) (uses []Use, records int, err error) {
	text, err := testnode.ReadAuditLog(dir)
	if err != nil {
		return nil, 0, err
	}
	begun := map[string]Use{}
	for line := range bytes.Lines(text) {
		var r struct {
			Time            time.Time
			ID, Kind, Token string
			Decision        string
			Status          string
			StalenessMillis int64
		}
		if json.Unmarshal(line, &r) != nil {
			continue // A line can be incomplete if the node was killed while writing it.
		}
		records++
		switch {
		case r.Kind == "use" && r.Decision == "allowed":
			begun[r.ID] = Use{Node: node, Token: r.Token, ID: r.ID, Time: r.Time}
		case r.Kind == "outcome":
			u, ok := begun[r.ID]
			delete(begun, r.ID)
			sent := r.Status == "ok" || (r.StalenessMillis > 0 && r.Status != "refused" && r.Status != "stale")
			if ok && sent {
				u.Staleness = time.Duration(r.StalenessMillis) * time.Millisecond
				uses = append(uses, u)
			}
		}
	}
	return uses, records, nil
}
