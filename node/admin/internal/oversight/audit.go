package oversight

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/timetext"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type auditInput struct {
	Node     string    `query:"node" maxLength:"63" doc:"Only this node's records. The default is all nodes."`
	Agent    string    `query:"agent" maxLength:"63"`
	User     string    `query:"user" maxLength:"320" doc:"IDP#SUB, an email address, a login or a full name."`
	Token    string    `query:"token" maxLength:"128" doc:"A token's id or name, or sha256: and its SHA-256 in hex."`
	Trace    string    `query:"trace" maxLength:"32"`
	Upstream string    `query:"upstream" maxLength:"63"`
	Item     string    `query:"item" maxLength:"2048" doc:"A tool, prompt or URI, or UPSTREAM/TOOL. * matches any string."`
	Kind     string    `query:"kind" enum:"use,outcome,admin,login,node,key,revocation,approval,user"`
	Decision string    `query:"decision" enum:"allowed,denied,asked"`
	ID       string    `query:"id" maxLength:"64"`
	Approval string    `query:"approval" maxLength:"64" doc:"An approval's id: its request, the decisions and the call that used it."`
	Only     string    `query:"only" enum:"calls,failures,activity" doc:"What /v1/usage counts, or all but protocol traffic."`
	Merge    bool      `query:"merge" doc:"One record for each request: its use record with the fields of its outcome. Not with follow."`
	Since    time.Time `query:"since"`
	Until    time.Time `query:"until"`
	Before   string    `query:"before" maxLength:"256" doc:"The value of older in the previous response, to get the next page."`
	Limit    int       `query:"limit" minimum:"1" maximum:"5000" default:"100" doc:"The maximum number of records; the newest are returned."`
	Follow   bool      `query:"follow" doc:"Stream the records that are written from now on, one JSON object on each line."`

	SlowerThan string `query:"slowerThan" maxLength:"32" doc:"Only the outcomes of calls that took longer than this, such as 2s."`
}

// filter converts the query and its resolved names to an audit filter, resolving token references to ids.
func (in *auditInput) filter(v raftfsm.View, names usage.Names) (f audit.Filter, err error) {
	named := names.AuditFilter()
	f = audit.Filter{
		Agent: named.Agent, User: named.User, Upstream: named.Upstream, Item: named.Item, Pattern: named.Pattern,
		Node: in.Node, Trace: in.Trace, Kind: in.Kind, Decision: in.Decision, ID: in.ID,
		Since: in.Since, Until: in.Until, Limit: in.Limit, Approval: in.Approval, Only: in.Only, Merge: in.Merge && !in.Follow,
	}
	if err := in.selectSlowCalls(&f); err != nil {
		return f, err
	}
	if in.Token != "" {
		f.Tokens, err = lookup.ResolveTokens(v, in.Token)
		if err != nil {
			return f, err
		}
		if len(f.Tokens) == 0 { // a token that expired and was deleted can still appear in the log
			f.Tokens = []string{in.Token}
		}
	}
	if in.Before != "" {
		f.Before, err = audit.ParseCursor(in.Before)
		if err != nil {
			return f, huma.Error422UnprocessableEntity(err.Error())
		}
		if behind := f.Before.Time.Add(1); f.Until.IsZero() || behind.Before(f.Until) {
			f.Until = behind // older nodes ignore the cursor f.Before, so also set a time limit, which they honour
		}
	}
	return f, nil
}

// selectSlowCalls applies the parameter slowerThan. The duration of a call that was sent is in its outcome record, so it refuses the
// filters that no outcome matches: an empty result would suggest that no call was slow.
func (in *auditInput) selectSlowCalls(f *audit.Filter) (err error) {
	if in.SlowerThan == "" {
		return nil
	}
	f.SlowerThan, err = timetext.Duration(in.SlowerThan)
	if err != nil || f.SlowerThan <= 0 {
		return huma.Error422UnprocessableEntity("a search for slow calls needs a positive duration, such as 2s or 500ms")
	}
	f.Merge = false // it would leave out the outcomes
	if in.Token+in.Trace+in.Approval+in.Decision != "" || (in.Kind != "" && in.Kind != string(auditrecord.KindOutcome)) {
		return huma.Error422UnprocessableEntity(
			"slow calls cannot be selected by token, trace, approval, decision or kind: select them by agent, user, server or tool",
		)
	}
	if f.Only == audit.OnlyCalls { // it selects use records
		f.Only = ""
	}
	return nil
}

// isUnwanted reports whether a record has come only because an older node ignores a part of the filter.
func isUnwanted(f audit.Filter, r audit.Record) bool {
	return (f.Only == audit.OnlyActivity && r.IsProtocolTraffic()) || (f.SlowerThan > 0 && !r.IsSlowerThan(f.SlowerThan))
}

// explainEmptyResult returns a sentence for each name in the query that matches nothing.
func (in *auditInput) explainEmptyResult(ctx context.Context, v raftfsm.View, names usage.Names) []string {
	if isURI := strings.Contains(names.Tool, ":/"); isURI { // the gateway does not store which resources exist
		names.Tool = ""
	}
	problems := describeUnknownNames(ctx, v, names)
	if _, exists := v.Node(in.Node); !exists && in.Node != "" {
		problems = append(problems, fmt.Sprintf("there is no node %q", in.Node))
	}
	return problems
}

// checkToken returns 404 if reference names no known token. It explains an empty search result that is due to a typo.
func (a *API) checkToken(ctx context.Context, reference string) error {
	if ids, _ := lookup.ResolveTokens(a.Store.Read(), reference); len(ids) > 0 {
		return nil
	}
	if err := a.CatchUp(ctx); err != nil {
		return err
	}
	if ids, _ := lookup.ResolveTokens(a.Store.Read(), reference); len(ids) > 0 {
		return nil
	}
	return huma.Error404NotFound(
		"there is no such token, and no record of one: a token that expired more than a day ago can be found only by its id",
	)
}

func (a *API) registerAudit(routes route.Table) {
	search := route.Operation(route.Auditors.AndTeams(), http.MethodGet, wire.PathAudit, "searchAudit", "Search the audit log, or follow it")
	search.Responses = map[string]*huma.Response{
		"200": {
			Description: "The newest records that match, oldest first; with follow=true a stream of new ones.",
			Content: map[string]*huma.MediaType{
				"application/json":     {Schema: schemaOf[wire.AuditList](routes)},
				"application/x-ndjson": {Schema: schemaOf[audit.Record](routes)},
			},
		},
	}
	route.HandleRaw(routes, search, func(ctx context.Context, in *auditInput) (*huma.StreamResponse, error) {
		v := a.Store.Read()
		names, err := resolveCallFilter(ctx, v, usage.Names{Agent: in.Agent, Upstream: in.Upstream, Tool: in.Item, User: in.User})
		if err != nil {
			return nil, err
		}
		filter, err := in.filter(v, names)
		if err = cmp.Or(err, route.Caller(ctx).CheckAuditSearch(v, filter)); err != nil {
			return nil, err
		}
		if in.Follow {
			return &huma.StreamResponse{Body: func(stream huma.Context) { a.follow(stream, filter) }}, nil
		}
		list, err := a.searchAudit(ctx, filter)
		if err != nil {
			return nil, err
		}
		if len(list.Records) == 0 && in.Before == "" && list.Older == "" {
			list.UnknownNames = in.explainEmptyResult(ctx, v, names)
		}
		if in.Token != "" && len(list.Records) == 0 {
			if err := a.checkToken(ctx, in.Token); err != nil {
				return nil, err
			}
		}
		return &huma.StreamResponse{Body: func(out huma.Context) {
			out.SetHeader("Content-Type", "application/json")
			if err := route.WriteJSON(out.BodyWriter(), list); err != nil {
				a.Log.DebugContext(ctx, "cannot write the response", "error", err)
			}
		}}, nil
	})
}

func (a *API) searchAudit(ctx context.Context, f audit.Filter) (list wire.AuditList, err error) {
	list.Records = []audit.Record{}
	f.ContentLimit = audit.PageContent
	f.Limit++ // fetch one extra record to learn whether there is another page
	err = a.Audit.Search(ctx, f, func(r audit.Record) bool {
		list.Records = append(list.Records, r)
		return true
	})
	if missing, ok := errors.AsType[audit.MissingError](err); ok {
		list.Missing = map[string]string{}
		list.Damaged = map[string][]string{}
		err = nil
		for node, why := range missing {
			list.Missing[node] = why.Error()
			if files, ok := errors.AsType[audit.DamagedError](why); ok {
				list.Damaged[node] = files
			}
			if audit.IsLostEnd(why) {
				list.LostEnds = append(list.LostEnds, node)
			}
		}
	}
	if f.IsFull(list.Records) {
		list.Records = list.Records[1:]
		list.Older = audit.CursorOf(list.Records[0]).String()
	}
	found := list.Records
	list.Records = found[:0]
	for _, r := range found { // after the cursor is set, so that hidden records cannot end the paging
		if r, ok := route.Caller(ctx).VisibleRecord(r); ok && !isUnwanted(f, r) {
			list.Records = append(list.Records, r)
		}
	}
	if f.Merge { // for repeated requests
		list.Records = auditrecord.MergeCalls(list.Records)
	}
	addNames(ctx, a.Store.Read(), list.Records)
	return list, err
}

func (a *API) serveListAuditHeads(context.Context, *struct{}) (*wire.List[wire.AuditHead], error) {
	list := wire.List[wire.AuditHead]{Items: []*wire.AuditHead{}}
	for h := range a.Store.Read().AuditHeads() {
		head := &wire.AuditHead{Node: h.Node, Chain: audit.Chain(h.Chain).String(), Time: wire.Time(h.Time), Since: wire.Time(h.StartTime)}
		head.FormerCluster = h.FormerCluster
		if len(h.Start) > 0 {
			head.Start = audit.Chain(h.Start).String()
		}
		for _, past := range h.Past {
			checkpoint := wire.PastAuditHead{Chain: audit.Chain(past.Chain).String(), Time: wire.Time(past.Time)}
			if audit.MayBeDeleted(checkpoint.Time, head.Since) {
				head.Deleted = append(head.Deleted, checkpoint)
			} else {
				head.Past = append(head.Past, checkpoint)
			}
		}
		youngest := h.YoungestDeletion()
		head.YoungestDeletion = auditrecord.Deletion{Time: wire.Time(youngest.Time), Before: wire.Time(youngest.Before)}
		list.Items = append(list.Items, head)
	}
	return &list, nil
}

// follow streams new audit records until the client disconnects or loses its access.
func (a *API) follow(stream huma.Context, f audit.Filter) {
	who := route.Caller(stream.Context())
	guard := a.Monitor.Guard(stream.Context(), &auditReader{a, who, f}, access.Terms{Kind: access.Stream})
	defer guard.Close()
	ctx := guard.Context()

	stream.SetHeader("Content-Type", "application/x-ndjson")
	stream.SetHeader("X-Accel-Buffering", "no")
	out := stream.BodyWriter()
	flush := func() {
		if f, ok := out.(http.Flusher); ok {
			f.Flush()
		}
	}
	encoder := json.NewEncoder(out)
	// Sending the status signals to the client that it will receive every record from now on.
	begun := func() {
		stream.SetStatus(http.StatusOK)
		flush()
	}
	err := a.Audit.Follow(ctx, f, begun, func(r audit.Record) bool {
		r, isVisible := who.VisibleRecord(r)
		named := []audit.Record{r}
		addNames(ctx, a.Store.Read(), named)
		if guard.Wait() != nil || (isVisible && !isUnwanted(f, r) && encoder.Encode(named[0]) != nil) {
			return false
		}
		flush()
		return true
	})
	if err != nil && ctx.Err() == nil {
		a.Log.WarnContext(ctx, "streaming the audit log failed", "error", err)
	}
}

// auditReader identifies who reads a stream of audit records, so that the stream ends with their access. A caller on the local socket has
// no token.
type auditReader struct {
	api    *API
	who    route.Principal
	filter audit.Filter
}

// CheckAccess implements access.Holder.
func (r *auditReader) CheckAccess(time.Duration) (validUntil time.Time, err error) {
	if r.who.TokenID == "" {
		return validUntil, nil
	}
	token, ok := r.api.ValidToken(r.who.TokenID)
	if !ok {
		return validUntil, errors.New("the admin token has expired or was revoked")
	}
	role, _ := r.api.EffectiveRole(token)
	if now := (route.Principal{Role: role, Audits: r.api.AlsoAudits(token)}); !now.May(route.Auditors.AndTeams()) {
		return validUntil, errors.New("the admin token's role may no longer read the audit log")
	}
	if err := r.who.CheckAuditSearch(r.api.Store.Read(), r.filter); err != nil {
		return validUntil, err
	}
	// Check again in a second: a token can expire and a user's role can lapse without any change to the replicated state.
	return time.Now().Add(time.Second), nil
}

func schemaOf[T any](routes route.Table) *huma.Schema {
	return routes.OpenAPI().Components.Schemas.Schema(reflect.TypeFor[T](), true, "")
}
