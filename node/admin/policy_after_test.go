package admin

import (
	"net/http"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const afterGet = `"after":{"tools":["desk/get_a"],"within":"1h"}`

func TestInvalidRuleWithAfterIsRefusedWithARemedy(t *testing.T) {
	b := newHelpDesk(t, raftfsm.Level)
	const rule = `"agents":["A"],"tools":["desk/refund"],`
	for spec, want := range map[string]string{
		`{"allow":[{` + rule + afterGet + `}]}`:                                                     "only to deny rules",
		`{"deny":[{` + rule + `"approval":{"by":"user"}}]}`:                                         "needs after",
		`{"deny":[{` + rule + `"after":{"tools":["desk/get_a"]}}]}`:                                 "within",
		`{"deny":[{` + rule + `"after":{"within":"1h"}}]}`:                                          "names no earlier call",
		`{"deny":[{` + rule + `"after":{"tools":["get_a"],"within":"1h"}}]}`:                        "such as crm/get_customer",
		`{"deny":[{` + rule + `"after":{"tools":["desk/*"],"within":"9s"}}]}`:                       "between 10s and 7d",
		`{"deny":[{` + rule + `"after":{"tools":["desk/*"],"within":"8d"}}]}`:                       "between 10s and 7d",
		`{"cedar":"@afterTools(\"desk/*\") @within(\"1h\") forbid (principal, action, resource);"}`: "deny rule with after",
	} {
		document := `{"apiVersion":"sallyport/v1","kind":"Policy","metadata":{"name":"p"},"spec":` + spec + `}`
		b.wants(b.do(wire.RoleOwner, http.MethodPut, "/v1/policies/p", document), http.StatusUnprocessableEntity, want)
	}
}

func TestRuleWithAfterWaitsForTheUpgrade(t *testing.T) {
	b := newHelpDesk(t, raftfsm.Level14)
	const document = `{"apiVersion":"sallyport/v1","kind":"Policy","metadata":{"name":"p"},` +
		`"spec":{"deny":[{"everyone":true,"tools":["desk/refund"],` + afterGet + `}]}}`
	b.wants(b.do(wire.RoleOwner, http.MethodPut, "/v1/policies/p", document), http.StatusConflict, "upgrade from 0.7.0")
}

func TestRuleWithAfterIsNeitherASwitchNorAnException(t *testing.T) {
	b := newHelpDesk(t, raftfsm.Level)
	b.put("/v1/policies/all", `{"deny":[{"everyone":true,"tools":["desk/refund"],`+afterGet+`}]}`)
	b.put("/v1/policies/one", `{"deny":[{"agents":["A"],"tools":["desk/refund"],`+afterGet+`}]}`)
	if got := b.countOffTools(); got != 0 {
		t.Errorf("%d tools are listed as off, want none", got)
	}
	b.wants(b.switchDeskTool("on", "refund"), http.StatusConflict, "is not switched off")
	b.wants(b.give(wire.RoleOwner, `"agent":"A","tools":["refund"],"liftException":true`), http.StatusUnprocessableEntity, "no exception")
	b.wants(b.give(wire.RoleOwner, `"agent":"A","tools":["refund"]`), http.StatusOK, "May use refund under conditions")
}
