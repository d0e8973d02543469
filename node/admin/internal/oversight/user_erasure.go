package oversight

import (
	"context"
	"errors"
	"fmt"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type eraseInput struct {
	ID     string `path:"id" maxLength:"320" doc:"IDP#SUB, an email address or a login, percent-encoded."`
	Block  bool   `query:"block" doc:"Disable the user first, for an identity provider that does not report leavers."`
	Reason string `query:"reason" maxLength:"1024" doc:"For the audit log."`
}

func (a *API) serveEraseUser(ctx context.Context, in *eraseInput) (*struct{}, error) {
	v := a.Store.Read()
	id, err := lookup.FindLeaver(ctx, v, in.ID)
	if err != nil {
		return nil, err
	}
	if _, isLive := v.User(id); !isLive && !v.HasDormantUser(id) {
		return nil, lookup.ErrNoUser(in.ID)
	}
	return nil, a.eraseUser(ctx, route.Action{Kind: "user", Name: id, User: id, Reason: in.Reason}, in.Block)
}

func (a *API) eraseUser(ctx context.Context, c route.Action, block bool) error {
	erase := &raftfsm.EraseUser{Time: a.Now(), User: c.User}
	if err := a.Store.Read().RequireLevel(raftfsm.LevelOf(erase)); err != nil { // before the block, which alone is not what was asked for
		return huma.Error409Conflict(err.Error())
	}
	if block {
		c.Method = "bar"
		_, err := a.Commit(ctx, c, &raftfsm.PutAccess{Time: a.Now(), User: c.User, Barred: true})
		if errors.Is(err, raftfsm.ErrConflict) {
			return huma.Error409Conflict(fmt.Sprintf("user %s is active at the identity provider: deactivate them there", c.User))
		}
		if err != nil {
			return err
		}
	}
	c.Method = "delete"
	_, err := a.Commit(ctx, c, erase)
	if errors.Is(err, raftfsm.ErrConflict) {
		return huma.Error409Conflict(fmt.Sprintf("user %s has not left: deactivate them at the identity provider, or add --block "+
			"if it does not report leavers", c.User))
	}
	return err
}
