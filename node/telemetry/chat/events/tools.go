package events

import (
	"maps"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// toolsInterval is the least time between two lines about one upstream's tools, so that no upstream can flood the channel.
const toolsInterval = time.Hour

// toolEvents returns an event for each upstream with new or changed tools. Changes within toolsInterval wait for the next line.
func (a *announcer) toolEvents(view raftfsm.View, now time.Time) (events []event) {
	told := a.told
	for u := range view.Upstreams() {
		last := told.Tools[u.Name]
		if now.Sub(time.UnixMilli(last.Time)).Abs() < toolsInterval { // an earlier leader's clock may have been far ahead
			continue
		}
		since := max(last.Index, told.WebhookIndex)
		var added, changed, waiting, missing []string
		for t := range view.Tools(u.Name) {
			if former := a.FormerNames(t, now); len(former) > 0 && t.ModifyIndex > since {
				waiting = append(waiting, t.Name)
				missing = append(missing, former...)
			}
			switch {
			case t.CreateIndex > since:
				added = append(added, t.Name)
			case t.ModifyIndex > since && t.Changed():
				changed = append(changed, t.Name)
			}
		}
		slices.Sort(missing)
		if len(added)+len(changed)+len(waiting) > 0 {
			events = append(events, event{
				Type: toolsChanged, Upstream: u.Name, New: sampleOf(added), Changed: sampleOf(changed),
				Waiting: sampleOf(waiting), Missing: sampleOf(slices.Compact(missing)),
			})
		}
	}
	return events
}

// noteToolsTold records a line about an upstream's tools. The first line starts no pause: it usually just lists the tools of a new
// upstream, and must not delay the news that one of them has changed.
func noteToolsTold(told map[string]raftfsm.ToolsAnnounced, upstream string, at raftfsm.ToolsAnnounced) {
	if _, ok := told[upstream]; !ok {
		at.Time = 0
	}
	told[upstream] = at
}

func forgetDeletedUpstreams(view raftfsm.View, told map[string]raftfsm.ToolsAnnounced) {
	maps.DeleteFunc(told, func(name string, _ raftfsm.ToolsAnnounced) bool {
		_, exists := view.Upstream(name)
		return !exists
	})
}
