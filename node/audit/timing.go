package audit

import (
	"bytes"
	"context"
	"strconv"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

// isQuick reports, without decoding a line, that it has no duration above limit.
func isQuick(line []byte, limit time.Duration) bool {
	_, rest, hasDuration := bytes.Cut(line, []byte(`"micros":`))
	if !hasDuration {
		return true
	}
	digits, _, _ := bytes.Cut(rest, []byte(","))
	micros, err := strconv.ParseInt(string(digits), 10, 64)
	return err == nil && micros <= limit.Microseconds()
}

// addUses completes the outcomes among records with what only their use records know: the parts of the duration, the approval and the app.
// A refused call was never sent, so all of its time is the gateway's.
func (d *folder) addUses(ctx context.Context, records []Record, damaged *DamagedError) error {
	f := Filter{Kind: string(auditrecord.KindUse), ids: map[string]bool{}}
	outcomes := map[string]*Record{}
	for i, r := range records {
		if r.Decision == auditrecord.Denied {
			records[i].GatewayMicros = r.Micros
		}
		if r.Kind != auditrecord.KindOutcome {
			continue
		}
		f.ids[r.ID] = true
		outcomes[r.ID] = &records[i]
		if began := r.Time.Add(-r.Took() - maxStep); f.Since.IsZero() || began.Before(f.Since) {
			f.Since = began
		}
	}
	if len(outcomes) == 0 {
		return nil
	}
	return d.search(ctx, f, damaged, func(use Record) bool {
		if outcome := outcomes[use.ID]; f.ids[use.ID] {
			outcome.SplitDuration(use.Time, outcome.Time)
			outcome.Approval = use.Approval
			outcome.Token = use.Token
			outcome.ClientName = use.ClientName
			delete(f.ids, use.ID)
		}
		return len(f.ids) > 0
	})
}
