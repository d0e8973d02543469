package adminconsole

import (
	"cmp"
	"io"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/spreadsheet"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

const unusedFor = 90 * 24 * time.Hour

func exportReach(q *request) error {
	return q.downloadTable("access.csv", func(row func(...string)) error {
		row("type", "id", "owner or mail address", "upstreams", "last seen (UTC)", "groups unknown",
			"name", "addresses", "status", "groups", "admin roles", "last seen uncertain")
		for _, of := range []string{"agent", "user"} {
			read := func(p client.Page) (wire.List[wire.Reach], error) { return q.api.ReachPage(q.ctx, of+"s", p) }
			err := eachItem(read, func(r *wire.Reach) error {
				row(of, r.ID, r.Detail, strings.Join(r.Upstreams, " "), moment(r.LastSeen), r.GroupsUnknown, r.Name,
					spreadsheet.List(r.Addresses), string(r.Status), spreadsheet.List(r.Groups), spreadsheet.List(r.AdminRoles), r.LastSeenUncertain)
				return nil
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}

func exportEntitlements(q *request) error {
	return q.downloadCSV("tool-access.csv", func(w io.Writer) error {
		_, err := spreadsheet.Access(q.ctx, w, spreadsheet.WithNotes, q.api)
		return err
	})
}

// exportUnused downloads the active tokens, upstreams and tools that are older than 90 days and were not used in that time. Tokens store
// their last use; for the others it searches the audit log.
func exportUnused(q *request) error {
	since := time.Now().Add(-unusedFor)
	tokens := func(p client.Page) (wire.List[wire.Token], error) {
		return q.api.TokenPage(q.ctx, client.TokenQuery{}, p)
	}
	tools := func(p client.Page) (wire.List[wire.Tool], error) { return q.api.ToolPage(q.ctx, client.ToolQuery{}, p) }
	upstreams := func(p client.Page) (wire.List[manifest.Envelope], error) {
		return client.ResourcePage[manifest.Envelope](q.ctx, q.api, manifest.KindUpstream, p)
	}
	return q.downloadTable("unused.csv", func(row func(...string)) error {
		row("type", "id", "of", "known since (UTC)")
		rowIfUnused := func(upstream, item string, known time.Time, cells ...string) error {
			if known.After(since) {
				return nil
			}
			found, err := q.searchAllNodes(client.AuditQuery{Upstream: upstream, Item: item, Kind: "outcome", Since: since, Limit: 1})
			if err == nil && len(found.Records) == 0 {
				if len(found.Damaged) > 0 {
					cells[0] += " (uncertain: damaged audit files were skipped)"
				}
				row(append(cells, moment(known))...)
			}
			return err
		}
		return cmp.Or(
			eachItem(upstreams, func(u *manifest.Envelope) error {
				return rowIfUnused(u.Metadata.Name, "", u.Metadata.Created, "upstream", u.Metadata.Name, "")
			}),
			eachItem(tools, func(t *wire.Tool) error {
				return rowIfUnused(t.Upstream, t.Name, t.Seen, "tool", t.Name, t.Upstream)
			}),
			eachItem(tokens, func(t *wire.Token) error {
				if t.State == wire.TokenActive && t.Created.Before(since) && t.LastUsed.Before(since) {
					row("token", t.ID, t.Agent, moment(t.Created))
				}
				return nil
			}),
		)
	})
}
