package permit

import (
	"context"
	"fmt"
	"testing"

	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
)

// recordsByAgent is an audit log that only counts.
type recordsByAgent map[string]int

func (l recordsByAgent) Note(r audit.Record) { l[r.Agent]++ }

func (l recordsByAgent) Append(_ context.Context, r audit.Record) error {
	l.Note(r)
	return nil
}

func TestStrangersWorkloadsDoNotHideTheRefusalsOfAnAgents(t *testing.T) {
	const flood, own = 1000, 20
	records := recordsByAgent{}
	a := &Auditor{Log: records, Denials: audit.NewDenials()}
	refuse := func(agent string, times int) {
		for i := range times {
			id := fmt.Sprint("gh#job-", agent, i)
			refused := &identity.RefusedError{Err: identity.ErrToken, Token: id, Agent: agent, Workload: person.NewWorkload(id, nil, nil)}
			a.RecordInvalidToken(&pipeline.Request{}, "site", refused)
		}
	}
	refuse("", flood)
	refuse("Flooding", flood)
	refuse("CI", own)
	if records["CI"] != own || records[""] == flood || records["Flooding"] == flood {
		t.Errorf("the numbers of records by agent are %v, want %d for CI and fewer than %d for the others", records, own, flood)
	}
}
