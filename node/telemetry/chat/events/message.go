package events

import (
	"fmt"

	"github.com/sallyport-gateway/sallyport/node/telemetry/chat"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// maxLines limits the bytes of a message's lines about events. With the count of further conditions and the footer, the text stays
	// within 2,000 bytes, which is Discord's limit.
	maxLines = 1600
	// maxSample limits the bytes of one list of names, so that any line fits into a message.
	maxSample = 300
)

type eventType string

const (
	conditionFailing   eventType = "condition.failing"
	conditionRecovered eventType = "condition.recovered"
	conditionWarning   eventType = "condition.warning" // a failure has become a warning
	conditionUnknown   eventType = "condition.unknown" // the nodes have lost their evidence of a failure, as in a restart
	conditionCleared   eventType = "condition.cleared" // no node has the condition any more, as after a deletion
	toolsChanged       eventType = "tools.changed"
	webhookConnected   eventType = "webhook.connected"
	webhookResumed     eventType = "webhook.resumed"
)

// event is one line of a message. It holds only names: conditions' messages and tools' descriptions are written by outsiders.
type event struct {
	Type      eventType `json:"type"`
	Condition string    `json:"condition,omitzero"`
	Regions   sample    `json:"regions,omitzero"` // set if a condition fails in only some regions
	Upstream  string    `json:"upstream,omitzero"`
	New       sample    `json:"new,omitzero"`
	Changed   sample    `json:"changed,omitzero"`
	Waiting   sample    `json:"waiting,omitzero"` // the tools that wait for review
	Missing   sample    `json:"missing,omitzero"` // the restricted tools whose new names they may be

	nodes     []string // on which the condition fails
	clientEnd int64    // of an expiring client, in Unix milliseconds
}

// message is one post. Its exported fields are the members for programs.
type message struct {
	Events  []event `json:"events"`
	Omitted int     `json:"omitted,omitzero"` // the length of counted

	text    chat.Text
	counted []event // the conditions for which there was no room
}

// compose builds one message. Conditions that do not fit are only counted, so that a wide outage takes one message and not dozens. Tools
// that do not fit are left to the next round, because no list of current problems would show them later.
func compose(greeting eventType, conditions, tools []event, footer chat.Text) (m message) {
	var lines []chat.Text
	room := maxLines
	add := func(events ...event) (rest []event) {
		for i, e := range events {
			line := e.line()
			size := len(line.String() + "\n")
			if size > room {
				return events[i:]
			}
			room -= size
			lines = append(lines, line)
			m.Events = append(m.Events, e)
		}
		return nil
	}
	if greeting != "" {
		add(event{Type: greeting})
	}
	m.counted = add(conditions...)
	m.Omitted = len(m.counted)
	if m.Omitted > 0 {
		count := countConditions(m.counted)
		room -= len(count + "\n")
		lines = append(lines, chat.Words(count))
	}
	add(tools...)
	m.text = chat.Join(append(lines, footer), "\n")
	return m
}

func countConditions(events []event) string {
	failing := 0
	for _, e := range events {
		if e.Type == conditionFailing {
			failing++
		}
	}
	return fmt.Sprintf("More conditions have changed: %d, of which %d are failing.", len(events), failing)
}

// footer says where the details are. Its address also tells apart the clusters that share a channel.
func footer(view raftfsm.View, consolePath string) chat.Text {
	const commands = "Details: `sallyport doctor` and `sallyport tool list`"
	switch s, ok := view.Settings(); {
	case !ok || s.PublicURL == "":
		return chat.Words(commands)
	case consolePath == "":
		return chat.Words(commands + " for " + s.PublicURL)
	default:
		return chat.Format("Details: %s", chat.Link(s.PublicURL+consolePath))
	}
}

func (e event) line() chat.Text {
	switch e.Type {
	case webhookConnected:
		return chat.Words("Sallyport now posts its events here.")
	case webhookResumed:
		return chat.Words("Sallyport can post here again. Problems that began and ended meanwhile are not announced.")
	case conditionFailing:
		line := chat.Format("Failing: %s on %s", quote(e.Condition), sampleOf(e.nodes).describe("node"))
		if e.Regions.Count > 0 {
			return chat.Format("%s, in only %s", line, e.Regions.describe("region"))
		}
		return line
	case conditionRecovered:
		return chat.Format("Recovered: %s", quote(e.Condition))
	case conditionWarning:
		return chat.Format("Now only a warning: %s", quote(e.Condition))
	case conditionUnknown:
		return chat.Format("Now unknown: %s", quote(e.Condition))
	case conditionCleared:
		return chat.Format("No longer reported: %s", quote(e.Condition))
	}
	var parts []chat.Text
	if e.New.Count > 0 {
		parts = append(parts, e.New.describe("new tool"))
	}
	if e.Changed.Count > 0 {
		parts = append(parts, e.Changed.describe("changed tool"))
	}
	var sentences []chat.Text
	if len(parts) > 0 {
		sentences = append(sentences, chat.Format("The server %s has %s", quote(e.Upstream), chat.Join(parts, " and ")))
	}
	if e.Waiting.Count > 0 {
		sentences = append(sentences, chat.Format("Waiting for review: %s, because %s may have renamed %s",
			e.Waiting.describe("tool"), quote(e.Upstream), e.Missing.describe("restricted tool")))
	}
	return chat.Join(sentences, ". ")
}

func quote(name string) chat.Text { return chat.Code(chat.Shorten(name)) }

// sample is the length of a list of names, with as many of them as fit into maxSample.
type sample struct {
	Count int      `json:"count"`
	Names []string `json:"names,omitzero"`
}

func sampleOf(names []string) sample {
	s := sample{Count: len(names)}
	room := maxSample
	for _, name := range names {
		if size := len(quote(name).String() + ", "); size <= room {
			s.Names = append(s.Names, chat.Shorten(name))
			room -= size
		}
	}
	return s
}

// describe returns a phrase such as "3 new tools (`a`, `b`, …)".
func (s sample) describe(noun string) chat.Text {
	var names []chat.Text
	for _, name := range s.Names {
		names = append(names, quote(name))
	}
	if len(names) < s.Count {
		names = append(names, chat.Words("…"))
	}
	if s.Count != 1 {
		noun += "s"
	}
	return chat.Format("%s (%s)", chat.Words(fmt.Sprintf("%d %s", s.Count, noun)), chat.Join(names, ", "))
}
