package useraccess

import (
	"net/url"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/server/addresses"
	"github.com/sallyport-gateway/sallyport/node/web/userpages"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// ConnectURL returns the page at which the caller's user connects an upstream, or signs in if that is all that is needed.
func (a Access) ConnectURL(name string, caller identity.Caller, ask credential.Question) string {
	view := a.Cluster.Read()
	base := addresses.ClusterURL(view)
	if base == "" {
		return ""
	}
	if u, ok := view.Upstream(name); (ok && u.Source() == raftfsm.SourceExchange) || caller.Paused {
		return base + a.signInPath(view, name, caller, ask)
	}
	query := url.Values{}
	if userpages.ActsFor(view, caller.Token, caller.UserID()) { // after a trade, the token is the app's own, which has no user
		query.Set("token", caller.Token)
	}
	if len(ask.Scopes) > 0 {
		query.Set("scope", strings.Join(ask.Scopes, " "))
	}
	if ask.Claims != "" {
		query.Set("claims", ask.Claims)
	}
	path := base + userpages.PathConnect + "/" + name + "?"
	if len(query) > 0 {
		path += query.Encode() + "&"
	}
	return path + "invitation=" + a.invite(caller, name) // last, because a link that is cut off there still works
}

func (a Access) signInPath(view raftfsm.View, name string, caller identity.Caller, ask credential.Question) string {
	query := url.Values{"return": {userpages.PathConnect}}
	if caller.Agent.ReturnURL != "" {
		query.Set("return", userpages.PathConnect+"/"+name+userpages.SuffixReturn+"?invitation="+a.invite(caller, name))
	}
	if caller.User != nil {
		query.Set("idp", caller.User.IdP)
		if c, ok := view.SignInOf(caller.User); ok && ask.Claims == "" {
			ask.Claims = c.Claims
		}
	}
	if ask.Prompt != "" {
		query.Set("prompt", ask.Prompt)
	}
	if ask.Claims != "" {
		query.Set("claims", ask.Claims)
	}
	return userpages.PathLogin + "?" + query.Encode()
}
