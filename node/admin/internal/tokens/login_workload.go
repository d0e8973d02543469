package tokens

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"golang.org/x/time/rate"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
)

// workloadTTL is the lifetime of a workload's admin token.
const workloadTTL = 15 * time.Minute

// Workloads verifies the tokens that platforms issue to their jobs and pods.
type Workloads interface {
	AdminWorkload(ctx context.Context, token string) (_ *person.Workload, issuer string, _ error)
}

// tradeWorkloadToken issues an admin token to the workload whose own token is in an Authorization header. That token can be traded
// repeatedly, because a job at GitLab cannot fetch another.
func (a *API) tradeWorkloadToken(ctx context.Context, authorization string) (*wire.IssuedAdminToken, error) {
	scheme, token, _ := strings.Cut(authorization, " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return nil, unauthorized("send the verifier of a confirmed sign-in, or a workload's token as Authorization: Bearer")
	}
	who := route.Caller(ctx)
	var err error
	who.Workload, who.WorkloadIssuer, err = a.Workloads.AdminWorkload(ctx, strings.TrimSpace(token))
	ctx = route.WithCaller(ctx, who)
	if errors.Is(err, identity.ErrUnavailable) {
		return nil, huma.Error503ServiceUnavailable(err.Error())
	}
	if err != nil {
		a.AuditRefusalInFull(ctx, operationFinishLogin, wire.PathLogin, err.Error())
		return nil, unauthorized(err.Error())
	}
	appointment, err := admins.AppointmentOf(a.Store.Read(), who.Workload, who.WorkloadIssuer)
	if err != nil {
		a.AuditRefusal(ctx, operationFinishLogin, wire.PathLogin, err.Error())
		return nil, unauthorized(err.Error())
	}
	if !a.trades.allow(appointment, a.Clock()) {
		problem := "the workloads of " + appointment.Entry + " trade their tokens too often: wait a second, or apply many files in one command"
		a.AuditRefusal(ctx, operationFinishLogin, wire.PathLogin, problem)
		return nil, huma.ErrorWithHeaders(huma.Error429TooManyRequests(problem), http.Header{"Retry-After": {"1"}})
	}
	return a.issueAdminToken(ctx, wire.AdminTokenRequest{Role: wire.Role(appointment.Role), TTL: manifest.Duration(workloadTTL)})
}

func unauthorized(problem string) error {
	return huma.ErrorWithHeaders(huma.Error401Unauthorized(problem), http.Header{"Www-Authenticate": {"Bearer"}})
}

const (
	tradeBurst      = 100
	tradesPerSecond = 1
	maxTradeLimits  = 4096
)

// tradeLimits bounds how many admin tokens workloads add to the replicated state. Only the leader trades, so its limits are the cluster's.
// Each entry of spec.admins has one allowance. Whoever can push a branch can invent subjects, but gains no allowance by that, and does not
// use up the one of the main branch.
type tradeLimits struct {
	mu      sync.Mutex // held while a limiter is looked up and added
	byEntry lru.Cache[admins.Appointment, *rate.Limiter]
}

func newTradeLimits() *tradeLimits {
	return &tradeLimits{byEntry: lru.New[admins.Appointment, *rate.Limiter](lru.Limits{Entries: maxTradeLimits})}
}

func (l *tradeLimits) allow(appointment admins.Appointment, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	limiter, ok := l.byEntry.Get(appointment)
	if !ok {
		limiter = rate.NewLimiter(tradesPerSecond, tradeBurst)
		l.byEntry.Put(appointment, limiter)
	}
	return limiter.AllowN(now, 1)
}
