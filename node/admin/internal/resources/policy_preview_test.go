package resources

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

type incompleteAudit struct{ route.Audit }

func (incompleteAudit) Search(context.Context, audit.Filter, func(audit.Record) bool) error {
	return audit.MissingError{"n2": context.DeadlineExceeded}
}

func TestPolicyDryRunNamesNodesWhoseRecordedCallsItCouldNotRead(t *testing.T) {
	a := New(route.Config{Audit: incompleteAudit{}, Clock: time.Now}, Config{})
	view := statetest.New(t, "").Read()
	if p, err := a.replayCalls(t.Context(), view, view); err != nil || len(p.unexamined) != 1 || !strings.Contains(p.unexamined[0], "n2") {
		t.Errorf("got the gaps %q and the error %v, want one gap that names n2", p.unexamined, err)
	}
}

func TestPreviewTreatsMaskedArgumentsAsUnknown(t *testing.T) {
	for _, isMasked := range []bool{false, true} {
		r := audit.Record{ArgumentsSHA256: auditrecord.Digest{1}, Arguments: []byte(`{"password":"[secret]"}`), Masked: isMasked}
		if got := callKeyOf(&r, true).argumentsKnown; got == isMasked {
			t.Errorf("the arguments of a record with masked: %t are known: %t", isMasked, got)
		}
	}
}
