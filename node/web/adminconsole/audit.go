package adminconsole

import (
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/spreadsheet"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/timetext"
)

// auditQuery parses the search form, and also returns the equivalent `sallyport audit search` command. Field names match its flags.
func (q *request) auditQuery() (query client.AuditQuery, command string, err error) {
	command = "sallyport audit search"
	take := func(name string) string {
		value := q.Value(name)
		if value != "" {
			command += " --" + name + " " + shellWord(value)
		}
		return value
	}
	query = client.AuditQuery{
		Agent: take("agent"), User: take("user"), Upstream: take("upstream"), Item: take("item"), Decision: take("decision"),
		Kind: take("kind"), ID: take("id"), Approval: take("approval"), Only: take("only"), Node: take("node"),
		Before: q.Value("after"), Limit: pageSize,
	}
	if take("slower-than") != "" {
		limit, err := q.duration("slower-than")
		if err != nil {
			return query, command, invalidField("slower-than", "%q is not a valid duration. Write one such as 2s or 500ms.", q.Value("slower-than"))
		}
		query.SlowerThan = time.Duration(limit)
	}
	query.Since, err = parseTime("since", take("since"))
	if err == nil {
		query.Until, err = parseTime("until", take("until"))
	}
	return query, command, err
}

// parseTime parses a time, or a duration before now. A time without a zone is UTC, because the console shows all times in UTC.
func parseTime(parameter, text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	for _, layout := range []string{time.RFC3339Nano, time.DateTime, "2006-01-02 15:04", time.DateOnly} {
		if t, err := time.Parse(layout, text); err == nil {
			return t, nil
		}
	}
	ago, err := timetext.Duration(text)
	if err != nil {
		return time.Time{}, invalidField(parameter, "%q is not a valid time. Write one such as 2h, 7d or 2026-12-01 14:30.", text)
	}
	return time.Now().Add(-ago), nil
}

func auditPage(q *request) error {
	if !q.r.Form.Has("since") && q.Value("id")+q.Value("approval") == "" {
		q.r.Form.Set("since", "24h")
	}
	if !q.r.Form.Has("only") && q.Value("id")+q.Value("approval")+q.Value("kind") == "" {
		q.r.Form.Set("only", "activity") // editors send many lists and notifications for each call
	}
	var found wire.AuditList
	query, command, err := q.auditQuery()
	isOffered := q.teamCan("GET audit", q.r.Form)
	if !isOffered {
		q.Notice = "Enter one of your team's agents or servers to see its calls."
	}
	query.Merge = true
	if err == nil && isOffered {
		found, err = q.api.SearchAudit(q.ctx, query)
	}
	if err != nil {
		q.report(err)
	}
	q.reportUnknownNames(found.UnknownNames)
	slices.Reverse(found.Records)
	return q.render("audit", "Audit", data{
		"Audit": found, "Command": command, "IsOffered": isOffered, "Export": link("audit/export") + "?" + q.r.Form.Encode(),
		"CSV": link("audit/csv") + "?" + q.r.Form.Encode(),
	})
}

func recordLink(r wire.AuditRecord) string {
	return link("audit/record", "id", r.ID, "node", r.Node, "agent", r.Agent, "upstream", r.Upstream)
}

// recordPage shows the audit records of one request. For a denied call it adds how the current policies would decide, and for a failed
// call the upstream's health.
func recordPage(q *request) error {
	query := client.AuditQuery{ID: q.Value("id"), Node: q.Value("node"), Limit: 10}
	if q.team != nil { // a team's search must name its agent or upstream
		query.Agent, query.Upstream = q.Value("agent"), q.Value("upstream")
	}
	found, err := q.api.SearchAudit(q.ctx, query)
	if err != nil {
		return err
	}
	if len(found.Records) == 0 || q.Value("id") == "" {
		return refuse(http.StatusNotFound, "No reachable node has a record with this id. Search the audit log instead.")
	}
	r := found.MergeCalls()[0]
	d := data{"Record": r, "Audit": found, "Advice": nextStep(r), "Exists": q.findSubjects(r)}
	if r.HasParts() {
		d["InGateway"], d["AtServer"] = manifest.Duration(r.InGateway()), manifest.Duration(r.AtServer())
	}
	if r.Failed() {
		d["Overview"], _ = q.api.Overview(q.ctx) // without it, the health is shown as unknown
	}
	isCall := r.Item != "" && slices.Contains([]string{"tools/call", "prompts/get", "resources/read"}, r.Method)
	if r.Decision == "denied" && isCall && q.team == nil && !r.IsRefusedOutsidePolicies() {
		question := wire.PolicyRequest{
			Agent: r.Agent, User: r.User, ActualGroups: true, Action: r.Method, Upstream: r.Upstream, Item: r.Item, Era: r.Era,
			Workload: r.Workload, Claims: r.Claims,
		}
		_ = question.Network.UnmarshalText([]byte(r.Address)) // some records have no address
		d["Decision"], d["DecisionProblem"] = q.api.CheckPolicy(q.ctx, question)
	}
	return q.render("record", "Audit record", d)
}

// recordSubjects says which of the names in a record have a page. Records outlive resources, and a denial may name one that never existed.
type recordSubjects struct{ Agent, Upstream, User bool }

func (q *request) findSubjects(r wire.AuditRecord) recordSubjects {
	exists := func(k manifest.Kind, name string) bool {
		if name == "" {
			return false
		}
		_, _, err := q.api.Get(q.ctx, k, name)
		return err == nil
	}
	found := recordSubjects{Agent: exists(manifest.KindAgent, r.Agent), Upstream: exists(manifest.KindUpstream, r.Upstream)}
	if r.User != "" && q.team == nil {
		_, err := q.api.User(q.ctx, r.User)
		found.User = err == nil
	}
	return found
}

// exportAudit downloads all matching audit records, newest first. If it skips damaged files, a last line names them by node.
func exportAudit(q *request) error {
	query, _, err := q.auditQuery()
	if err != nil {
		return err
	}
	query.Limit, query.Before = exportPage, ""
	return q.download("audit.jsonl", "application/x-ndjson", func(w io.Writer) error {
		damaged := map[string][]string{}
		for out := json.NewEncoder(w); ; {
			found, err := q.searchAllNodes(query)
			if err != nil {
				return err
			}
			for _, r := range slices.Backward(found.Records) {
				if err := out.Encode(r); err != nil {
					return err
				}
			}
			for node, files := range found.Damaged {
				damaged[node] = slices.Compact(slices.Sorted(slices.Values(append(files, damaged[node]...))))
			}
			query.Before = found.Older
			if found.Older != "" {
				continue
			}
			if len(damaged) == 0 {
				return nil
			}
			return out.Encode(map[string]any{"damaged": damaged})
		}
	})
}

// exportAuditCSV downloads all matching audit records as a spreadsheet, which itself names the nodes whose records it lacks.
func exportAuditCSV(q *request) error {
	query, _, err := q.auditQuery()
	if err != nil {
		return err
	}
	query.Limit, query.Before = 0, ""
	return q.downloadCSV("audit.csv", func(w io.Writer) error {
		summary, err := spreadsheet.Audit(q.ctx, w, spreadsheet.WithNotes, q.api, query)
		if len(summary.UnknownNames) > 0 {
			return invalid("%s", describeUnknownNames(summary.UnknownNames))
		}
		return err
	})
}

// searchAllNodes fails if any node's records are missing, except for those in damaged files, which a later attempt would lack too.
func (q *request) searchAllNodes(query client.AuditQuery) (wire.AuditList, error) {
	found, err := q.api.SearchAudit(q.ctx, query)
	if len(found.UnknownNames) > 0 { // an empty file would pass for proof that nothing happened
		return found, invalid("%s", describeUnknownNames(found.UnknownNames))
	}
	maps.DeleteFunc(found.Missing, func(node, _ string) bool { return len(found.Damaged[node]) > 0 })
	if err == nil && len(found.Missing) > 0 {
		nodes := strings.Join(slices.Sorted(maps.Keys(found.Missing)), ", ")
		err = refuse(http.StatusServiceUnavailable, "The export would lack the records of "+nodes+
			". Try again later, or get the rest with `sallyport audit search -o json`.")
	}
	return found, err
}
