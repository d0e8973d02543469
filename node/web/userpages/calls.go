package userpages

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// PathCalls lists the signed-in user's recent calls.
const PathCalls = "/calls"

const (
	maxCalls      = 50
	maxHandshakes = 500 // failed ones that are searched, most of which are retries
	callsPeriod   = 7 * 24 * time.Hour
	searchTimeout = 10 * time.Second
)

// Records is the audit log of all nodes.
type Records interface {
	// Search yields the matching records, the oldest first. It returns an audit.MissingError if they are incomplete.
	Search(context.Context, audit.Filter, func(audit.Record) bool) error
}

// callFinder searches the audit log for users' own calls.
type callFinder struct {
	records Records
	running task.Flights[[]audit.Record]
}

// find returns a user's recent calls and failed handshakes, the oldest first. The user's concurrent requests share one search, so that
// reloading the page does not multiply the work of every node.
func (f *callFinder) find(ctx context.Context, user *raftfsm.User, now time.Time) ([]audit.Record, error) {
	// Before the user's record was created, the id may have been another person's.
	since := time.UnixMilli(max(user.CreateTime, now.Add(-callsPeriod).UnixMilli()))
	search := f.running.DoChan(fmt.Sprint(user.CreateIndex, " ", user.ID), func() ([]audit.Record, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), searchTimeout)
		defer cancel()
		return f.search(ctx, user.ID, since)
	})
	select {
	case result := <-search:
		return result.Val.([]audit.Record), result.Err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// search returns the records that it has found together with an audit.MissingError, and none with any other error.
func (f *callFinder) search(ctx context.Context, user string, since time.Time) ([]audit.Record, error) {
	var found []audit.Record
	var missing error
	for _, filter := range []audit.Filter{
		{User: user, Since: since, Merge: true, Only: audit.OnlyCalls, Limit: maxCalls},
		{User: user, Since: since, Merge: true, Only: audit.OnlyFailedHandshakes, Kind: string(auditrecord.KindOutcome), Limit: maxHandshakes},
	} {
		err := f.records.Search(ctx, filter, func(r audit.Record) bool {
			if filter.Match(r) { // an older node sends all outcomes
				found = append(found, r)
			}
			return true
		})
		if _, isIncomplete := errors.AsType[audit.MissingError](err); isIncomplete {
			missing = err
		} else if err != nil {
			return nil, err
		}
	}
	slices.SortStableFunc(found, func(a, b audit.Record) int { return a.Time.Compare(b.Time) })
	found = withoutRetries(auditrecord.MergeCalls(found))
	return found[max(0, len(found)-maxCalls):], missing
}

// withoutRetries keeps only the latest of the handshakes that have failed for one app at one server in the same way, because editors
// repeat them by themselves. records must be sorted by time.
func withoutRetries(records []audit.Record) (kept []audit.Record) {
	type failure struct {
		agent, token, client, upstream, status string
		cause                                  auditrecord.Cause
	}
	seen := map[failure]bool{}
	for _, r := range slices.Backward(records) {
		if r.Kind == auditrecord.KindOutcome {
			key := failure{r.Agent, r.Token, r.ClientName, r.Upstream, r.Status, r.Cause}
			if seen[key] {
				continue
			}
			seen[key] = true
		}
		kept = append(kept, r)
	}
	slices.Reverse(kept)
	return kept
}

// callsPage is the template data of calls.html.
type callsPage struct {
	Calls        []call
	IsIncomplete bool
}

// call is all that a user sees of an audit record. The other fields are for operators.
type call struct {
	callOutcome
	Time          time.Time
	ID, App, Tool string
	// Client is what the editor behind `sallyport connect` calls itself.
	Client string
	// Server is nil if the server is concealed from the user.
	Server *calledServer
}

// calledServer names the server of a call. Page is empty if the catalogue does not show the server.
type calledServer struct{ Title, Page string }

func (c *Handler) listCalls(w http.ResponseWriter, r *http.Request) {
	v := c.viewerOf(r)
	if v == nil {
		http.Redirect(w, r, PathLogin+"?return="+escape(PathCalls), http.StatusSeeOther)
		return
	}
	records, err := c.calls.find(r.Context(), v.user, c.now())
	_, isIncomplete := errors.AsType[audit.MissingError](err)
	if err != nil && !isIncomplete {
		c.log.Warn("cannot search for a user's calls", "user", v.user.ID, "error", err)
		text := "The gateway could not search its records. Try again in a minute."
		c.show(w, r, http.StatusServiceUnavailable, "message", "Your calls cannot be shown", message{Text: text, Reload: PathCalls})
		return
	}
	servers := c.serversOfCalls(v, records)
	page := callsPage{IsIncomplete: isIncomplete}
	view := c.store.Read()
	for _, record := range slices.Backward(records) {
		page.Calls = append(page.Calls, newCall(view, record, servers[record.Upstream]))
	}
	c.show(w, r, http.StatusOK, "calls", "Your recent calls", page)
}

// serversOfCalls returns, by name, the servers in the user's catalogue, and those in the records that an agent may use for them.
func (c *Handler) serversOfCalls(v *viewer, records []audit.Record) map[string]*calledServer {
	servers := map[string]*calledServer{}
	for _, e := range c.entries(v) {
		if !e.IsToolset {
			servers[e.Name] = &calledServer{Title: e.Title, Page: e.Page()}
		}
	}
	for _, r := range records {
		if _, isDecided := servers[r.Upstream]; isDecided {
			continue
		}
		servers[r.Upstream] = nil
		if _, exists := c.store.Read().Upstream(r.Upstream); exists && c.access.IsUsableByAnyAgent(v.user.ID, r.Upstream) {
			servers[r.Upstream] = &calledServer{Title: r.Upstream}
		}
	}
	return servers
}

func newCall(view raftfsm.View, r audit.Record, server *calledServer) call {
	row := call{
		callOutcome: callOutcomeOf(r), Time: r.Time.UTC(), ID: r.ID, App: appOf(view, r), Client: identity.CleanAppName(r.ClientName),
		Tool: r.Item, Server: server,
	}
	if auditrecord.IsHandshake(r.Method) {
		row.Tool = "Connecting your app"
	}
	// A refusal conceals a server that the user may not use, but the reason in its record names the server and its policies.
	isConcealed := r.Upstream != "" && server == nil
	switch {
	case isConcealed:
		return row
	case r.Decision == auditrecord.Denied:
		row.Reason = denialReason(r)
	case r.EndedInLink(): // the server has refused the account, or wants more scopes
		row.Reason = r.Error
	}
	return row
}

// appOf names the app, token or agent that made a call, as the list of connections does.
func appOf(view raftfsm.View, r audit.Record) string {
	if a, ok := view.Authorization(r.Token); ok {
		return identity.AppName(a)
	}
	if t, ok := view.GatewayToken(r.Token); ok && t.SelfIssued {
		return t.Name
	}
	if r.Agent == "" || r.Agent == raftfsm.AgentInteractive {
		return "One of your apps"
	}
	return r.Agent
}
