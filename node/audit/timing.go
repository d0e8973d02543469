package audit

import (
	"bytes"
	"context"
	"strconv"
	"time"
)

// Took returns the duration of a call, or zero if the record does not say how the call ended.
func (r Record) Took() time.Duration { return time.Duration(r.Micros) * time.Microsecond }

// InGateway returns the part of Took that passed before the call was sent.
func (r Record) InGateway() time.Duration { return time.Duration(r.GatewayMicros) * time.Microsecond }

// AtServer returns the rest of Took.
func (r Record) AtServer() time.Duration { return time.Duration(r.ServerMicros) * time.Microsecond }

// HasParts reports whether InGateway and AtServer are known. For a call that was sent, they need its use record and its outcome.
func (r Record) HasParts() bool { return r.GatewayMicros+r.ServerMicros > 0 }

// IsSlowerThan reports whether the record is about a call that took longer than limit. Streams are no calls, however long they last.
func (r Record) IsSlowerThan(limit time.Duration) bool { return IsCall(r.Method) && r.Took() > limit }

// splitDuration divides Micros at the time of the use record. Micros is monotonic time, but the records have the wall clock's, so a jump
// of that clock must not make a part negative.
func (r *Record) splitDuration(used, ended time.Time) {
	r.ServerMicros = min(max(ended.Sub(used).Microseconds(), 0), r.Micros)
	r.GatewayMicros = r.Micros - r.ServerMicros
}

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
	f := Filter{Kind: string(KindUse), ids: map[string]bool{}}
	outcomes := map[string]*Record{}
	for i, r := range records {
		if r.Decision == Denied {
			records[i].GatewayMicros = r.Micros
		}
		if r.Kind != KindOutcome {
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
			outcome.splitDuration(use.Time, outcome.Time)
			outcome.Approval = use.Approval
			outcome.Token = use.Token
			outcome.ClientName = use.ClientName
			delete(f.ids, use.ID)
		}
		return len(f.ids) > 0
	})
}
