package reports

import (
	"encoding/json"
	"net/http"
	"strings"
	"time"
)

// webhook is a chat channel.
type webhook struct {
	unread chan event
	// isFailing is what the channel's readers believe, by condition.
	isFailing map[string]bool
}

type event struct {
	Type, Condition string
	time            time.Time
}

func (c *cluster) addWebhook() *webhook {
	const address = "127.0.0.1:22200"
	w := &webhook{unread: make(chan event, 100), isFailing: map[string]bool{}}
	server := c.network.Serve(address, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var message struct {
			Text   string
			Events []event
		}
		if err := json.NewDecoder(r.Body).Decode(&message); err != nil {
			c.t.Errorf("decode the webhook's message: %v", err)
		}
		for _, e := range message.Events {
			if !strings.Contains(message.Text, e.Condition) {
				c.t.Errorf("the message %q does not name %s", message.Text, e.Condition)
			}
			e.time = time.Now()
			w.unread <- e
		}
	}))
	c.t.Cleanup(func() { _ = server.Close() })
	c.nodes[0].apply("Cluster", "default", "eventWebhook: 'http://"+address+"'")
	return w
}

// checkWebhook requires that each announcement was true and new, and that none is overdue.
func (h *history) checkWebhook() {
	for len(h.webhook.unread) > 0 {
		if e := <-h.webhook.unread; e.Condition != "" {
			h.checkEvent(e)
		}
	}
	led := time.Since(h.changed) // a new leader counts its rounds from the start
	for _, s := range h.truths {
		isAnnounced := h.webhook.isFailing["upstream/"+s.name]
		if !isAnnounced && min(s.failingFor(h.cluster), led) >= announceFailure {
			h.t.Errorf("the webhook has not heard that %s fails", s.name)
		}
		// A recovery needs the word of the nodes that saw the failure, and a restart may have taken their evidence.
		_, isWitnessed := s.witnessed()
		hasWitness := isWitnessed || s.broke.After(h.changed)
		if isAnnounced && h.isWhole() && hasWitness && min(s.workingFor(), led) >= announceRecovery {
			h.t.Errorf("the webhook has not heard that %s has recovered", s.name)
		}
	}
}

func (h *history) checkEvent(e event) {
	h.steps = append(h.steps, e.time.UTC().Format(time.TimeOnly)+" the webhook hears "+e.Type+" "+e.Condition)
	isFailure := e.Type == "condition.failing"
	if h.webhook.isFailing[e.Condition] == isFailure {
		h.t.Errorf("the webhook hears %s for %s, which is no news", e.Type, e.Condition)
	}
	h.webhook.isFailing[e.Condition] = isFailure
	age := time.Since(e.time)
	for _, s := range h.truths {
		isFalseAlarm := isFailure && s.workingFor() > age
		isFalseComfort := !isFailure && s.failingFor(h.cluster) > age
		if e.Condition == "upstream/"+s.name && (isFalseAlarm || isFalseComfort) {
			h.t.Errorf("the webhook hears %s for %s, which is untrue", e.Type, e.Condition)
		}
	}
	if isFailure && !strings.HasPrefix(e.Condition, "upstream/") && h.isWhole() && e.time.Sub(h.changed) > noticeRepair {
		h.t.Errorf("the webhook hears that %s fails, although all nodes work", e.Condition)
	}
}
