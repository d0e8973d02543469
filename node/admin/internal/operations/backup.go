package operations

import (
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"sync"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/node/admin/convert"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// maxSentKeyrings is the maximum size of the keyrings part, in bytes.
const maxSentKeyrings = 64 << 20

// restoreInput has no Body field, so that huma leaves the body for the handler to stream.
type restoreInput struct {
	KeepTokens  bool   `query:"keepTokens" doc:"Keep the archive's tokens and its agents' newer ones, except those known to be revoked."`
	DryRun      bool   `query:"dryRun" doc:"Report the result without changing anything."`
	ContentType string `header:"Content-Type"`

	body io.Reader
}

// Resolve implements huma.Resolver.
func (in *restoreInput) Resolve(ctx huma.Context) []error {
	in.body = ctx.BodyReader()
	return nil
}

func (a *API) registerBackup(routes route.Table) {
	a.registerBackupSave(routes)

	route.Handle(routes, route.Operation(route.OwnerOnly, http.MethodGet, wire.PathRestore, "restoreTarget", "Find the node to restore at"),
		func(ctx context.Context, _ *struct{}) (*wire.RestoreTarget, error) {
			t, err := a.Cluster.Backups().RestoreTarget()
			return new(wire.RestoreTarget(t)), err
		})

	// An archive can bring tokens of its own.
	restore := route.Operation(route.OwnerOnly.NotForWorkloads(), http.MethodPost, wire.PathRestore, "restoreBackup",
		"Replace the cluster's state with a backup")
	var one sync.Mutex // one restore at a time: each needs memory and disk space for the whole state
	route.Handle(routes, restore, func(ctx context.Context, in *restoreInput) (*wire.Restored, error) {
		if !one.TryLock() {
			return nil, huma.Error409Conflict("another restore is under way: wait for it to finish, then check the cluster's state")
		}
		defer one.Unlock()
		out, err := a.restore(ctx, in)
		return &out, err
	})
	describeRestore(routes.OpenAPI().Paths[wire.PathRestore].Post)
}

// describeRestore adds the restore request's body to the OpenAPI description. It must run after the operation is registered, because huma
// would otherwise buffer the whole body in memory.
func describeRestore(restore *huma.Operation) {
	restore.RequestBody = &huma.RequestBody{
		Required: true,
		Description: "The keyrings of the archive, wrapped to the leader's HPKE key, unless the leader can open the archive itself; " +
			"then the archive.",
		Content: map[string]*huma.MediaType{"multipart/form-data": {Schema: &huma.Schema{
			Type: huma.TypeObject, Required: []string{wire.PartArchive},
			Properties: map[string]*huma.Schema{
				wire.PartKeyrings: {Type: huma.TypeString}, wire.PartArchive: {Type: huma.TypeString, Format: "binary"},
			},
		}}},
	}
}

func (a *API) restore(ctx context.Context, in *restoreInput) (out wire.Restored, err error) {
	sent, archive, err := in.parts()
	if err != nil {
		return out, err
	}
	var got cluster.Restored
	c := route.Action{Method: "restore", Kind: "backup", Name: "state", Reason: map[bool]string{true: "tokens are kept"}[in.KeepTokens]}
	options := cluster.RestoreOptions{Keyrings: sent, KeepTokens: in.KeepTokens, DryRun: in.DryRun}
	options.Inspect = func(before, archive, after raftfsm.View) {
		out.Accounts, out.Unconfirmed = countPeople(before, archive, after, a.Clock())
		out.AssertionVerifiers = assertionVerifiers(after)
	}
	do := func() (err error) {
		got, err = a.Cluster.Backups().Restore(ctx, archive, options)
		return err
	}
	if !in.DryRun {
		err = a.AuditAndRun(ctx, c, do)
	} else if err = do(); err != nil { // audit the failed dry run, since the real restore will not be attempted
		_ = a.AuditFailure(ctx, c, err)
	}
	if err != nil {
		return out, a.backupProblem(ctx, err)
	}
	out = wire.Restored{
		Archive: convert.BackupMeta(got.Archive), Index: got.Index, Incarnation: got.Incarnation, Records: wire.Records(got.Records),
		GatewayTokensRefused: got.GatewayTokensRefused, AdminTokensRefused: got.AdminTokensRefused,
		CredentialsRevoked: nonNil(got.CredentialsRevoked), CredentialsEmpty: nonNil(got.CredentialsEmpty), Lost: nonNil(got.Lost),
		RolesLeftOut: nonNil(got.RolesLeftOut), Accounts: out.Accounts, Unconfirmed: out.Unconfirmed, AssertionVerifiers: out.AssertionVerifiers,
	}
	if f := got.Preview; f != nil {
		out.Preview = &wire.Foreseen{
			Ends: wire.Tokens(f.Ends), Keepable: wire.Tokens(f.Keepable), Rules: nonNil(f.Rules),
			NewerTokens: f.NewerTokens, NewerTokenCount: f.NewerTokenCount,
		}
	}
	return out, nil
}

// assertionVerifiers names the servers that must fetch the signing key of a new cluster.
func assertionVerifiers(v raftfsm.View) (names []string) {
	for u := range v.Upstreams() {
		if u.NeedsAssertions() {
			names = append(names, "upstream/"+u.Name)
		}
	}
	for c := range v.Checks() {
		names = append(names, "check/"+c.Name)
	}
	return names
}

// nonNil copies s to a non-nil slice, which JSON encodes as [] instead of null.
func nonNil(s []string) []string { return append([]string{}, s...) }

// parts reads the optional keyrings part, and returns a reader positioned at the archive.
func (in *restoreInput) parts() (sent map[string][]byte, archive io.Reader, err error) {
	kind, params, err := mime.ParseMediaType(in.ContentType)
	if err != nil || kind != "multipart/form-data" || params["boundary"] == "" {
		return nil, nil, huma.Error415UnsupportedMediaType(
			"a restore must be multipart/form-data, with an optional part keyrings followed by a part archive",
		)
	}
	parts := multipart.NewReader(in.body, params["boundary"])
	for {
		part, err := parts.NextPart()
		if err != nil {
			return nil, nil, huma.Error422UnprocessableEntity("the body has no part archive, or is truncated before it")
		}
		switch {
		case part.FormName() == wire.PartArchive:
			return sent, part, nil
		case part.FormName() == wire.PartKeyrings && sent == nil:
			text, err := io.ReadAll(io.LimitReader(part, maxSentKeyrings+1))
			if err == nil && len(text) > maxSentKeyrings {
				err = fmt.Errorf("it has more than %d bytes", maxSentKeyrings)
			}
			if err == nil {
				err = route.ReadJSON(text, &sent)
			}
			if err != nil || len(sent) == 0 {
				return nil, nil, huma.Error422UnprocessableEntity("the part keyrings must be a JSON object of names and wrapped keyrings in base64")
			}
		default:
			return nil, nil, huma.Error422UnprocessableEntity(
				fmt.Sprintf("unexpected part %.40q: send keyrings at most once, then archive", part.FormName()),
			)
		}
	}
}

// backupProblem maps errors about a bad archive, or about asking the wrong node, to HTTP errors.
func (a *API) backupProblem(ctx context.Context, err error) error {
	for _, wrong := range []error{
		backup.ErrDamaged, backup.ErrNoBackup, backup.ErrForged, format.ErrVersion, crypto.ErrWrongKEK, crypto.ErrDamagedKeyring,
		crypto.ErrWrongWrapKey, raftfsm.ErrNewerArchive,
	} {
		if errors.Is(err, wrong) {
			return huma.Error422UnprocessableEntity(err.Error())
		}
	}
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return huma.Error400BadRequest("the request body is truncated: send the archive again")
	case errors.Is(err, cluster.ErrNoRoom):
		return huma.Error507InsufficientStorage(err.Error())
	case errors.Is(err, cluster.ErrEdge):
		return huma.NewError(http.StatusMisdirectedRequest, err.Error())
	case errors.Is(err, cluster.ErrNotLeader):
		text := "only the leader accepts a restore, and there is no leader at the moment: repeat the request"
		if t, err := a.Cluster.Backups().RestoreTarget(); err == nil && !t.Here {
			text = fmt.Sprintf("only the leader accepts a restore: send it to %s at %s", t.Leader, t.URL)
		}
		return huma.NewError(http.StatusMisdirectedRequest, text)
	}
	return a.Problem(ctx, err)
}
