package events

import (
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestPossibleEndOfAClientIsAnnouncedOnceTwoWeeksBefore(t *testing.T) {
	onBench(t, func(b *bench) {
		const issuer = "https://login.example"
		b.connect("tracker", issuer, false)
		b.Must(&raftfsm.PutRegistration{Registration: raftfsm.Registration{
			Issuer: issuer, ClientID: "me", PossibleEndTime: time.Now().AddDate(0, 0, 30).UnixMilli(),
		}})
		b.skip(15)
		b.wantAfter(1, "")
		b.skip(1)
		b.wantAfter(1, "Warning: accounts at `tracker` may expire at 2000-01-31T00:00:00Z, with the gateway's OAuth client there. "+
			"Connect them again at https://gateway.example/connect/tracker")
		b.skip(1)
		b.wantAfter(2, "")

		b.Must(&raftfsm.DeleteUpstream{Name: "tracker"})
		b.wantAfter(1, "")
		if told, _ := b.Read().Announced(); len(told.ExpiringClients) > 0 {
			b.t.Errorf("the record still holds %v, want no client", told.ExpiringClients)
		}
	})
}
