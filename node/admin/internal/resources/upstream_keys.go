package resources

import (
	"context"
	"encoding/json"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Earlier releases stored keys in clear, in the URL's path and in plainHeaders. Such a key keeps working. It is shown only in the present
// document, and only to those who may change the upstream, because they need it to move it to the credential.

// checkClearKeys refuses a document that would store another key in clear, or send one with the remains of a placeholder.
func checkClearKeys(v raftfsm.View, d *manifest.Upstream) error {
	var stored *manifest.Upstream
	if old, exists := v.Upstream(d.Metadata.Name); exists {
		stored = UpstreamDocument(v, old)
	}
	if problems := d.Spec.RestoreHiddenKeys(stored); len(problems) > 0 {
		return problems
	}
	if problems := d.Spec.CheckNewKeys(stored); len(problems) > 0 {
		return problems
	}
	return nil
}

// hideKeysFromReader hides the keys in a document, if it is an upstream that the caller may not change.
func (a *API) hideKeysFromReader(ctx context.Context, document any) {
	u, isUpstream := document.(*manifest.Upstream)
	if !isUpstream {
		return
	}
	if may := route.Operators.AndTeams(); !may.Permits(route.Caller(ctx).Role) || a.RequireOwn(ctx, u.Kind, u.Metadata.Name) != nil {
		u.Spec.HideKeys()
	}
}

// withoutKeys hides the keys in a version of a resource that is shown in a diff or in the history.
func withoutKeys(k manifest.Kind, document []byte) []byte {
	var u manifest.Upstream
	if k != manifest.KindUpstream || len(document) == 0 {
		return document
	}
	if json.Unmarshal(document, &u) != nil {
		return nil // the keys in it cannot be found
	}
	if u.Spec.HideKeys() {
		document, _ = json.Marshal(&u) // a resource that was decoded can be encoded
	}
	return document
}
