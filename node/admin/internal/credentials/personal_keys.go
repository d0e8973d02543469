package credentials

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type setKeysInput struct {
	ID   string `path:"id" maxLength:"512" doc:"UPSTREAM:user/IDP#SUB, percent-encoded."`
	Body wire.PersonalKeys
}

func (a *API) serveSetPersonalKeys(ctx context.Context, in *setKeysInput) (*wire.Credential, error) {
	return a.setPersonalKeys(ctx, in.ID, in.Body)
}

func (a *API) setPersonalKeys(ctx context.Context, id string, keys wire.PersonalKeys) (*wire.Credential, error) {
	v := a.Store.Read()
	id, err := lookup.FindCredential(ctx, v, id, lookup.FindGrantee)
	if err != nil {
		return nil, err
	}
	name, user, _ := strings.Cut(id, ":"+raftfsm.UserSubject(""))
	u, ok := v.Upstream(name)
	if !ok || !u.EachUser {
		return nil, huma.Error404NotFound(id + " is not SERVER:user/IDP#SUB for a server with credential.eachUser")
	}
	if known, ok := v.User(user); !ok || v.StandingOf(known).IsBlocked {
		return nil, huma.Error404NotFound("user " + user + " is unknown or suspended: `sallyport get users` lists the users")
	}
	given := http.Header{}
	for header, value := range keys.Headers {
		given.Set(header, value)
	}
	var values []crypto.Secret
	for _, header := range u.UserHeaders() {
		values = append(values, crypto.SecretString(given.Get(header)))
	}
	command, err := credential.SealPersonalKeys(a.Data, v, u, user, values, a.Now())
	if errors.Is(err, credential.ErrValue) || len(keys.Headers) != len(values) {
		wanted := fmt.Sprintf("must have exactly these headers, each with one line of at most 8 KiB: %s", strings.Join(u.UserHeaders(), ", "))
		return nil, manifest.Problems{{Pointer: "/headers", Message: wanted}}
	}
	if err != nil {
		return nil, err
	}
	_, err = a.Commit(ctx, route.Action{Method: "connect", Kind: "credential", Name: id, User: user}, command)
	return NewCredential(&command.Credential), err
}
