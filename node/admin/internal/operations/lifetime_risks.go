package operations

import (
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// lifetimeRisks returns a risk if access tokens expire so soon that editors refresh them in a loop.
func lifetimeRisks(v raftfsm.View) []wire.Risk {
	settings, ok := v.Settings()
	if !ok {
		return nil
	}
	problem := manifest.ClusterOf(settings).LifetimeProblem()
	if problem == "" {
		return nil
	}
	return []wire.Risk{{
		Kind: "lifetime", Subject: "cluster/" + settings.Name, Message: problem,
		Remedy: "Run `sallyport set cluster --unset accessTokenLifetime`. Revocations do not wait for tokens to expire.",
	}}
}
