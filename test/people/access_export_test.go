package people

import (
	"context"
	"encoding/csv"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/spreadsheet"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestOneExportOfAccessPredictsCallsWhileRulesEnd(t *testing.T) {
	const seconds = 6
	prepare(t)
	r := newRunner(t, slog.DiscardHandler)
	for seed := range uint64(3) {
		c := &company{random: rand.New(rand.NewPCG(seed, 2))}
		d := r.inNewWorld(func(w *world) {
			c.setUp(w)
			var policies []object
			for i := range 8 {
				end := time.Now().Add(time.Duration(2+c.random.IntN(seconds-1)) * time.Second)
				rule := pick(c.random, []object{
					{"users": []string{"corp#cy"}}, {"groups": []string{"corp#leads"}}, {"agents": []string{botAgent}}, {"agents": []string{builtInAgent}},
				})
				rule["tools"] = []string{"desk/" + c.drawTools()}
				rule["until"] = end.UTC().Format(time.RFC3339)
				effect := pick(c.random, []string{"allow", "allow", "deny"})
				policies = append(policies, document("Policy", fmt.Sprint("ending-", i), object{effect: []object{rule}}))
			}
			c.editByHand(object{"documents": policies})
			export := c.exportAccess()
			for range seconds + 1 {
				c.callEverything()
				c.checkExport(export)
				time.Sleep(time.Second)
			}
		})
		if d != nil {
			t.Fatalf("seed %d: %s\n%s", seed, d.summary, d.detail)
		}
	}
}

// Entitlements implements spreadsheet.AccessSource.
func (c *company) Entitlements(_ context.Context, after string) (list wire.EntitlementList, _ error) {
	r := c.send(newRequest(http.MethodGet, wire.PathEntitlements+"?after="+url.QueryEscape(after), c.owner, "", ""))
	r.expect(true)
	r.decode(&list)
	return list, nil
}

func (c *company) exportAccess() string {
	var file strings.Builder
	if _, err := spreadsheet.Access(context.Background(), &file, spreadsheet.OnlyRecords, c); err != nil {
		panic(difference{"the export of access has failed", err.Error()})
	}
	return file.String()
}

// checkExport compares the latest calls with the rows of an export that hold at the present time.
func (c *company) checkExport(file string) {
	rows := must(csv.NewReader(strings.NewReader(file)).ReadAll())
	now := time.Now().UTC().Format(time.DateTime)
	exported := map[use]string{}
	for _, row := range rows[1:] {
		cell := func(column string) string { return row[slices.Index(rows[0], column)] }
		hasBegun := cell("from (UTC)") == "now" || cell("from (UTC)") <= now
		lasts := cell("until (UTC)") == "no end" || now <= cell("until (UTC)")
		if cell("server") == "desk" && hasBegun && lasts {
			for tool := range strings.SplitSeq(cell("tools"), ", ") {
				exported[use{cell("id"), tool}] += cell("access")
			}
		}
	}
	for u, got := range c.verdicts.best() {
		if want := map[verdict]string{isAllowed: "allowed", isLimited: "conditional", needsApproval: "approval"}[got]; exported[u] != want {
			panic(difference{fmt.Sprintf("%v is %s at %s, but the export says %q", u, got, now, exported[u]), file})
		}
	}
}
