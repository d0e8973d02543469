package events

import (
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/node/telemetry/chat"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const clientExpiring eventType = "client.expiring"

// composeClientNews builds a message that warns once of the end of each registered client, with which all its accounts may expire on one
// day. Lines that do not fit are left to the next round.
func (a *announcer) composeClientNews(view raftfsm.View, expiries []raftfsm.ClientExpiry) (m message) {
	if !view.Has(raftfsm.FeatureClientEnds) { // the post could not be recorded
		return m
	}
	var lines []chat.Text
	room := maxLines
	for _, e := range expiries {
		if slices.Contains(a.told.ExpiringClients[e.Upstream], e.Time) {
			continue
		}
		end := time.UnixMilli(e.Time).UTC().Format(time.RFC3339)
		line := chat.Format("Warning: accounts at %s may expire at %s, with the gateway's OAuth client there. Connect them again at %s",
			quote(e.Upstream), chat.Words(end), chat.Link(a.ConnectPage(view, e.Upstream)))
		room -= len(line.String() + "\n")
		if len(lines) > 0 && room < 0 {
			break
		}
		lines = append(lines, line)
		m.Events = append(m.Events, event{Type: clientExpiring, Upstream: e.Upstream, clientEnd: e.Time})
	}
	m.text = chat.Join(append(lines, footer(view, a.ConsolePath)), "\n")
	return m
}

// stillExpiring returns the announced ends that still threaten an account.
func stillExpiring(told map[string][]int64, expiries []raftfsm.ClientExpiry) map[string][]int64 {
	kept := map[string][]int64{}
	for _, e := range expiries {
		if slices.Contains(told[e.Upstream], e.Time) {
			kept[e.Upstream] = append(kept[e.Upstream], e.Time)
		}
	}
	return kept
}
