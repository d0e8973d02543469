package tokenuse

import (
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestTokenUseIsReportedOncePerInterval(t *testing.T) {
	state, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	index := uint64(0)
	apply := func(c raftfsm.Command) {
		t.Helper()
		data, err := raftfsm.Encode(c, raftfsm.RequestID{})
		if err != nil {
			t.Fatal(err)
		}
		index++
		if done, err := state.Apply(index, data); err != nil || done.Err != nil {
			t.Fatalf("apply: err = %v, result error = %v", err, done.Err)
		}
	}
	apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A"}})
	apply(&raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{ID: "known", Agent: "A", Hash: [32]byte{1}}})

	u, now := &Uses{last: map[string]time.Time{}}, time.Now()
	u.Note([]string{"known", "gone"}, now)
	told := u.unreported(state.Read())
	if len(told) != 1 || told[0].Token != "known" || told[0].Time != now.UnixMilli() {
		t.Fatalf("reported uses = %v, want one, of the known token, now", told)
	}
	apply(&raftfsm.UseGatewayTokens{Uses: told})
	u.Note([]string{"known"}, now.Add(time.Second))
	if again := u.unreported(state.Read()); len(again) != 0 || len(u.last) != 0 {
		t.Errorf("second report = %v with %v remembered, want both empty", again, u.last)
	}
}
