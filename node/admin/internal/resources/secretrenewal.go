package resources

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	renewEvery       = 30 * time.Second
	renewConcurrency = 8

	// tombstone overwrites the stored copy of a secret that Vault no longer provides, and is never sent upstream. Deleting the whole
	// credential instead would lose the other values that are encrypted together with it.
	tombstone = "withdrawn"
)

// KeepSecrets periodically updates the stored copies of Vault secrets until ctx ends. Only the leader runs it.
func (a *API) KeepSecrets(ctx context.Context, conditions *health.Registry) {
	var checks map[string]health.Check // by upstream
	defer func() { ReportRenewals(conditions, checks, nil) }()
	for {
		if results := a.RenewSecrets(ctx); ctx.Err() == nil {
			checks = ReportRenewals(conditions, checks, results)
		}
		health.ReportJob(ctx, nil) // each upstream has a condition of its own
		if retry.Sleep(ctx, renewEvery) != nil {
			return
		}
	}
}

// ReportRenewals replaces the previous round's health conditions with one for each result.
func ReportRenewals(conditions *health.Registry, previous map[string]health.Check, results map[string]error) map[string]health.Check {
	checks := map[string]health.Check{}
	for upstream, err := range results {
		checks[upstream] = conditions.Check(health.Vault, "secrets of "+upstream)
		if err == nil {
			checks[upstream].OK()
			continue
		}
		checks[upstream].Warn(fmt.Sprintf("server %s keeps the last values of its secrets from Vault: %v", upstream, err),
			"Check that the leader reaches Vault, that its token may read the path, and that the value is valid.")
	}
	for upstream, check := range previous {
		if _, current := checks[upstream]; !current {
			check.Remove()
		}
	}
	return checks
}

// RenewSecrets returns the result for each upstream that refers to Vault.
func (a *API) RenewSecrets(ctx context.Context) map[string]error {
	var mu sync.Mutex
	results := map[string]error{}
	ctx = route.WithCaller(ctx, route.Principal{Local: "renewal of secrets from Vault", Role: wire.RoleOperator})
	var running task.ErrGroup
	running.SetLimit(renewConcurrency)
	// The loop waits for Vault, and a View would keep all tokens in memory that are replaced meanwhile.
	for _, u := range slices.Collect(a.Store.Read().Upstreams()) {
		if len(u.SecretRefs) == 0 {
			continue
		}
		running.Go(func() error {
			err := task.Run(func() error { return a.renewUpstream(ctx, u) })
			if errors.Is(err, raftfsm.ErrConflict) { // a concurrent apply of the upstream has read its secrets too
				err = nil
			}
			mu.Lock()
			defer mu.Unlock()
			results[u.Name] = err
			return nil
		})
	}
	_ = running.Wait() // the goroutines store their errors and return nil
	return results
}

// renewUpstream rewrites the upstream if one of its Vault secrets has changed, disappeared or reappeared.
func (a *API) renewUpstream(ctx context.Context, old *raftfsm.Upstream) error {
	v := a.Store.Read()
	d := manifest.UpstreamOf(old, !old.EachUser)
	if old.Grant == raftfsm.GrantStatic && !old.HasOriginSecrets() && credentialRevoked(v, old.Name) {
		return nil // a revoked credential has no stored copy, and only apply may create a new one
	}
	command := &raftfsm.PutUpstream{Time: a.Now(), Upstream: *old, Expect: new(old.EditIndex()), Renewal: true}
	next := &command.Upstream
	next.SecretRefs = slices.Clone(old.SecretRefs)
	withdrawn, unread := a.reread(ctx, v, d, next.SecretRefs)

	changed, _, err := upstreamWrite{a, v, d, next, old, command}.sealSecrets()
	if err != nil || (!changed && slices.Equal(old.SecretRefs, next.SecretRefs)) {
		return cmp.Or(err, unread)
	}
	c := route.Action{Method: "renew", Kind: "upstream", Name: old.Name, Reason: strings.Join(withdrawn, "; ")}
	if len(withdrawn) > 0 {
		c.Method = "withdraw"
		a.Log.WarnContext(ctx, "a secret from Vault is withdrawn: calls to the server are refused", "upstream", old.Name, "reason", c.Reason)
	}
	_, err = a.Commit(ctx, c, command)
	return cmp.Or(err, unread)
}

// reread fills d with the current Vault values, updates refs[i].Withdrawn, and describes each withdrawn secret. After a transient error it
// leaves the field empty, which keeps the stored copy, and returns the first such error.
func (a *API) reread(
	ctx context.Context, v raftfsm.View, d *manifest.Upstream, refs []raftfsm.SecretRef,
) (withdrawn []string, unread error) {
	read := a.refReader(ctx, v, d.Metadata.Name)
	for _, f := range d.SecretFields() {
		ref := f.In(refs)
		if ref == nil {
			continue
		}
		value, err := read(f.Secret.Ref())
		f.Secret.Fill(value)
		if problems := d.Validate(); err == nil && len(problems) > 0 {
			err = problems
		}
		switch {
		case err == nil:
			ref.Withdrawn = false
		case errors.Is(err, errNotListed), errors.Is(err, errNoValue):
			ref.Withdrawn = true
			f.Secret.Fill(crypto.SecretString(tombstone))
			withdrawn = append(withdrawn, fmt.Sprintf("%s of %s: %v", ref.Key, ref.Path, err))
		default:
			f.Secret.Fill(crypto.Secret{})
			unread = cmp.Or(unread, fmt.Errorf("read %s: %w", ref.Path, err))
		}
	}
	return withdrawn, unread
}
