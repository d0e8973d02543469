package server

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/admin"
	"github.com/sallyport-gateway/sallyport/node/admin/revoker"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/audit/clusterlog"
	"github.com/sallyport-gateway/sallyport/node/audit/copier"
	"github.com/sallyport-gateway/sallyport/node/audit/export"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/assertion"
	"github.com/sallyport-gateway/sallyport/node/credential/regional"
	"github.com/sallyport-gateway/sallyport/node/forward"
	"github.com/sallyport-gateway/sallyport/node/gateway"
	"github.com/sallyport-gateway/sallyport/node/gateway/check"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/toolreport"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/node/identity/authserver"
	issuers "github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/node/identity/login"
	"github.com/sallyport-gateway/sallyport/node/identity/scim"
	"github.com/sallyport-gateway/sallyport/node/identity/tokenuse"
	"github.com/sallyport-gateway/sallyport/node/keys/vault"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/node/policy/approval"
	"github.com/sallyport-gateway/sallyport/node/policy/dailycap"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
	"github.com/sallyport-gateway/sallyport/node/server/addresses"
	"github.com/sallyport-gateway/sallyport/node/server/clusterapi"
	"github.com/sallyport-gateway/sallyport/node/server/useraccess"
	"github.com/sallyport-gateway/sallyport/node/server/webcert"
	"github.com/sallyport-gateway/sallyport/node/telemetry"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
	"github.com/sallyport-gateway/sallyport/node/telemetry/chat/events"
	"github.com/sallyport-gateway/sallyport/node/telemetry/nodemetrics"
	"github.com/sallyport-gateway/sallyport/node/web/userpages"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// openParts builds everything that works with the replicated state, each part after its dependencies, and then starts the cluster.
func (n *Node) openParts(ctx context.Context) (err error) {
	c := n.cluster
	id := n.dir.Node
	log := n.log
	keys := c.Keys()
	sessionKeys := keys.Named(raftfsm.KeyringSession)
	peers := forward.NewPeers(id, c, log)
	n.peers = peers
	regions := &regional.Router{Cluster: c, LiveMembers: peers.LiveMembers}

	// Audit and revocation.
	n.audit, err = audit.Open(audit.Config{
		Dir: n.dir.File("audit"), Node: id, Low: c.Disk().Low, Sync: n.cfg.AuditFsync == config.FsyncAlways,
		Lost: func(err error) { log.Error("the outcomes of calls could not be recorded", "error", err) },
	})
	if err != nil {
		return err
	}
	n.audit.ReportLoss(n.health)
	contentBudget := audit.NewContentBudget(n.audit, c.Disk().Usable)
	n.health.Watch(contentBudget.Conditions)
	n.exports, err = export.Start(export.Config{
		Destinations: n.cfg.AuditExport, OTLPEndpoint: n.cfg.OTLPEndpoint, Getenv: os.Getenv, Audit: n.audit, Health: n.health, Logger: log,
	})
	if err != nil {
		return err
	}
	n.events.Append = n.audit.AppendCommitted
	copies, err := audit.OpenCopies(n.dir.File("audit-copies"), c.Disk().Usable)
	if err != nil {
		return err
	}
	auditCopier := copier.New(copier.Config{Node: id, Own: n.audit, Copies: copies, Cluster: c, Transport: c.NewBulkTransport()})
	auditCopier.Register(c.Handle, cluster.PeerOf)
	n.health.Watch(auditCopier.Conditions)
	records := clusterlog.New(n.audit, auditCopier, c, id, log)
	n.records = records
	denials := audit.NewDenials()
	n.denials = denials
	totals := usage.New(n.audit, admin.UsageGroupsOf(c.Read), log)
	absentTotals := usage.NewAbsent(copies, usage.RemovedSince(c.Read), admin.UsageGroupsOf(c.Read), log)
	longestStaleness := func() time.Duration { return c.Read().LongestStaleness(c.Freshness().Bound()) }
	n.revoker = &revoker.Revoker{Cluster: c, Audit: n.audit, MaxStaleness: longestStaleness, Logger: log}
	n.monitor = access.NewMonitor(c, c.Freshness())

	// Credentials for upstreams.
	var signIn *login.Login
	catchUp := func(ctx context.Context) error { return n.clusterAPI.CatchUp(ctx) }
	n.assertionKeys = assertion.NewKeys(c, keys.Named(raftfsm.KeyringControl), catchUp)
	n.pool = credential.NewPool()
	n.pool.Dialer = n.dialer
	n.creds = credential.New(credential.Config{
		Store: c, Keys: keys, Leader: credential.LeaderOf(c), Pool: n.pool, Node: id, Process: rand.Text(), Outbox: n.outbox,
		MayUse: permitSecretUse(c, n.audit), AtStep: refreshHook(id, c), Version: n.version, Logger: log, Assert: n.assertionKeys.AssertUpstream,
		OnSignInRefresh: func(p *raftfsm.IdentityProvider, err error) { signIn.ReportClient(p, err) },
		RecordSharing:   useraccess.ConnectionRecorder(n.audit), Regions: regions,
		MustYield: func() bool { return n.turns.IsSaturated() || c.IsSendingBacklog() },
	})
	n.upstreamHealth = credential.NewHealth(n.creds)
	n.providerHealth = issuers.NewHealth(c.Read, permitSecretUse(c, n.audit))
	n.health.Watch(n.upstreamHealth.Conditions)
	n.health.Watch(n.providerHealth.Conditions)

	// The node itself.
	certs, err := webcert.Open(n.cfg, c, n.dir, n.key, n.version, n.health, log)
	if err != nil {
		return err
	}
	n.certs.Store(certs)
	n.metrics = nodemetrics.NewRegistry(c)
	nodemetrics.WatchQueue(n.metrics, n.turns)
	n.telemetry, err = telemetry.New(ctx, telemetry.Config{
		Registry: n.metrics, Endpoint: n.cfg.OTLPEndpoint, Node: id, Region: c.Region(), Version: n.version, Health: n.health, Logger: log,
		HasUpstream: func(name string) bool { _, ok := c.Read().Upstream(name); return ok },
	})
	if err != nil {
		return err
	}
	n.clusterAPI = clusterapi.New(clusterapi.Config{
		Node: c, Self: n.self, Started: n.started, Revoker: n.revoker, Health: n.health, LeaveCluster: n.leave,
	})

	// Callers and their permissions.
	onProviderError := func(p *raftfsm.IdentityProvider, err error) {
		if peers.IsVoter() { // an edge may not write to the state, so it only logs the error
			n.creds.LastErrors.ProviderFailed(p, err)
		}
	}
	verifier := issuers.New(issuers.Config{Dir: n.dir.File("provider-keys"), Logger: log, OnError: onProviderError, Health: n.providerHealth})
	n.providerKeys = verifier
	providers := issuers.NewIntrospector(verifier, c)
	policies := policy.New(c)
	uses := tokenuse.New(c)
	var authServer *authserver.Server
	n.auth, authServer = newAuthentication(c, providers, policies, uses, n.revoker, n.audit, n.metrics, log)
	n.health.Watch(authServer.Conditions)
	signIn = newSignIn(id, c, n.creds, onProviderError, auditRefusedSignIn(n.audit, denials), n.providerHealth, log)
	userAccess := useraccess.Access{
		Cluster: c, Audit: n.audit, Denials: denials, Records: records, Revoker: n.revoker, Policies: policies, Logger: log,
	}
	approvals := approval.New(approval.Config{
		Store: c, Control: keys.Named(raftfsm.KeyringControl), Authenticate: n.auth.Authenticate, Audit: n.audit.Append, Logger: log,
		Askers: (&permit.Policies{State: c, Decider: policies}).Askers,
	}, c)

	// The MCP gateway.
	tools := toolreport.New(toolreport.Config{
		Cluster: c, IsVoter: peers.IsVoter, Peer: func(node string) http.Handler { return peers.Proxy(node, "") }, Logger: log,
	})
	assertionIssuer := newAssertionIssuer(c, n.assertionKeys, n.auth, policies)
	assertions := newAssertions(c, assertionIssuer)
	checks := check.New(c, n.metrics, func(roots *x509.CertPool) http.RoundTripper {
		return transport.NewUpstreamTransport(transport.UpstreamLimits{RootCAs: roots})
	})
	n.health.Watch(checks.Conditions)
	n.gateway = gateway.New(gateway.Config{
		Node: id, Version: n.version, State: c, CatchUp: n.clusterAPI.CatchUp, Monitor: n.monitor, Peers: peers, Turns: n.turns,
		Hosts:         addresses.Hosts{Own: addresses.OwnHosts(n.cfg), Read: c.Read},
		Authenticator: n.auth, Policies: policies, Redactions: redaction.New(c, sessionKeys), Checks: checks, Budget: n.budget,
		Credentials: n.creds, ConnectURL: userAccess.ConnectURL, Transport: n.creds, Keyring: sessionKeys, Tools: tools,
		Audit: n.audit, Denials: denials, RecordArguments: n.cfg.AuditArguments, Observer: n.telemetry, Logger: log,
		Calls: n.upstreamHealth.ObserveCall, Approvals: approvals,
		Assertions: assertions, Presented: newPresentedTokens(c, assertionIssuer, n.auth, n.creds, log),
		DailyCaps: newDailyCaps(c, n.auth, policies), Marks: newCallMarks(c, n.auth), Compression: n.cfg.Compression,
		MemoryBudget: int64(n.cfg.MemoryBudget), ContentBudget: contentBudget, Ledger: newLedger(id, c, n.auth),
	})
	for _, path := range mcpPaths() {
		peers.Receive(path, n.calls.guardForwarded(n.gateway.ServeForwarded))
	}
	n.health.Watch(n.gateway.Conditions)
	n.metrics.MustRegister(n.gateway.Memory().Collectors()...)
	n.health.Watch(func() []health.Condition { return dailycap.Conditions(c.Read(), time.Now()) })
	peers.ReceiveCancellations(n.gateway.Cancel)
	peers.ReceiveCallSearches(n.gateway.IsPassingCall)
	peers.ReceiveInputWaitSearches(n.gateway.InputWait)
	peers.ReceiveElicitations(n.gateway.TakeElicitation)
	peers.ReceiveDeclines(n.gateway.NoteDecline)
	peers.ReceiveDepartures(n.gateway.StopListening)
	peers.ReceiveStops()
	nodemetrics.WatchHealth(n.metrics, n.health, c.Read, credential.SharedFailure)
	nodemetrics.WatchTools(n.metrics, c.Read, func(t *raftfsm.Tool) bool { return len(policies.HoldsOf(t, time.Now())) > 0 })
	risks := nodemetrics.NewRisks(n.metrics)
	nodemetrics.WatchCertificates(n.metrics, certs.Leaf, c.Identity().Expires)

	// Pages and the admin API.
	confirmations := new(admins.Confirmations)
	n.health.Watch(func() []health.Condition { return scim.Conditions(c.Read(), time.Now()) })
	secrets := vault.New(os.Getenv)
	n.tools = newToolLister(regions, n.gateway, tools, assertions)
	adminConfig := admin.Config{
		Store: c, Control: keys.Named(raftfsm.KeyringControl), Data: keys, Session: sessionKeys, Policies: policies,
		Audit: records, Denials: denials, Monitor: n.monitor, Rewrap: n.key.Rewrap, Confirmations: confirmations,
		Activity:  activity.Share(c, &n.telemetry.Activity, countCalls(totals), n.health, n.upstreamHealth.Evidence, n.diskForecast()),
		Discover:  n.creds.Preview,
		Usage:     usage.Share(c, totals, absentTotals, auditCopier),
		AuditLoss: records.FindLoss,
		NodeFiles: n.bundleFiles, Refresher: n.creds, ParseAccessToken: authServer.Parse,
		ListTools: n.tools.list,
		Cluster:   n.clusterAPI, Log: log, Version: n.version, Vault: secrets, Workloads: n.auth,
	}
	n.adminAPI = forward.NewAdmin(peers, admin.New(adminConfig), n.clusterAPI.ServeNodes)
	users := userpages.New(userpages.Config{
		Store: c, Logger: log, Connections: n.creds, Access: userAccess, AdminHome: publicConsolePath(n.cfg), SignIn: signIn,
		UsesClusterCA: n.cfg.ShowsClusterCA(), MayShareAccount: admin.MayShareAccount, Records: records,
		ServerStates: admin.StatesForUsers(adminConfig),
		Decline:      n.gateway.Decline,
	})
	users.AddConsentPage(authServer)
	users.AddApprovalPages(approvals)
	users.AddAdminConfirmationPage(confirmations)
	n.pages = newPages(c, peers, users, authServer, providers, n.revoker, records, policies.NamesGroup, n.metrics, log, n.inTurn)
	n.pages.recordConsoleForm = newConsoleSubmissions(c)

	needsVault := func() bool { return peers.IsVoter() && admin.UsesVault(c.Read()) }
	n.jobs = map[string]func(context.Context){
		"probe upstreams":      n.upstreamHealth.RunProbes,
		"probe idle upstreams": func(ctx context.Context) { n.upstreamHealth.RunIdleProbes(ctx, c.Members) },
		"fetch provider keys":  func(ctx context.Context) { verifier.KeepKeys(ctx, c.Read) },
		"recheck providers":    n.providerHealth.Run,
		"recheck credentials":  func(ctx context.Context) { n.upstreamHealth.RunRechecks(ctx, listForHealthCheck(n.gateway)) },
		"watch the audit log":  func(ctx context.Context) { n.audit.WatchWrites(ctx, n.health.Check(health.AuditLog, "")) },
		"watch conditions":     n.health.Run,
		"expire sessions":      n.gateway.Run,
		"renew assertions":     assertions.Run,
		"write the CA file":    certs.KeepCA,
		"request certificates": certs.RunACME,
		"deliver the outbox":   n.creds.Settle,
		"report audit heads":   records.ReportHeads,
		"report tools":         tools.Run,
		"report token use":     uses.Run,
		"end revoked calls":    func(ctx context.Context) { n.monitor.Run(ctx, c.Pending()) },
		"audit retention":      func(ctx context.Context) { records.RunRetention(ctx, n.cfg.AuditRetention, n.exports.ReportDeletion) },
		"count usage":          totals.Run,
		"count copied usage":   absentTotals.Run,
		"copy audit logs":      auditCopier.Run,
		"trim audit copies":    func(ctx context.Context) { auditCopier.RunRetention(ctx, n.cfg.AuditRetention, c.Freshness().Check) },
		"summarize denials":    func(ctx context.Context) { denials.Run(ctx, n.audit) },
		"sync the audit log":   n.audit.KeepSynced,
		"probe the KMS key":    func(ctx context.Context) { n.key.Watch(ctx, n.health) },
		"keep the Vault token": func(ctx context.Context) { secrets.KeepToken(ctx, n.health, needsVault) },
		"share rate limits":    func(ctx context.Context) { n.budget.Gossip(ctx, n.gateway.Usage) },
	}
	c.Start(
		cluster.LeaderTask{Name: "renew credentials", Run: n.creds.RunRefresh},
		cluster.LeaderTask{Name: "revoke tokens at their authorization servers", Run: n.creds.RunTokenRevocations},
		cluster.LeaderTask{Name: "delete unused OAuth clients", Run: n.creds.RunClientCleanup},
		cluster.LeaderTask{Name: "purge", Run: func(ctx context.Context) { purgeExpired(ctx, c) }},
		cluster.LeaderTask{Name: "keep signing keys", Run: authServer.Run}, cluster.LeaderTask{Name: "seal queries", Run: n.creds.SealQueries},
		cluster.LeaderTask{Name: "update groups", Run: login.NewRefreshFollower(signIn, credential.SignIns{Manager: n.creds}).Run},
		cluster.LeaderTask{Name: "keep assertion keys", Run: n.assertionKeys.Run},
		cluster.LeaderTask{Name: "void approvals", Run: approvals.KeepVoid},
		cluster.LeaderTask{Name: "announce approvals", Run: func(ctx context.Context) {
			network := transport.NewUpstreamTransport(transport.UpstreamLimits{})
			defer network.CloseIdleConnections()
			approval.Announce(ctx, approvals, network, n.health)
		}},
		cluster.LeaderTask{Name: "announce events", Run: func(ctx context.Context) {
			network := transport.NewUpstreamTransport(transport.UpstreamLimits{Dialer: n.dialer})
			defer network.CloseIdleConnections()
			events.Announce(ctx, events.Config{
				Store: c, Control: keys.Named(raftfsm.KeyringControl), Survey: admin.Surveyor(adminConfig), Network: network,
				Health: n.health, ConsolePath: publicConsolePath(n.cfg),
				AccountExpiry: credential.SharedAccountExpiry, ConnectPage: credential.ConnectPage, FormerNames: adminConfig.Policies.FormerNames,
			})
		}},
		cluster.LeaderTask{Name: "order certificates", Run: certs.Issuer.Run},
		cluster.LeaderTask{Name: "keep approved tools", Run: func(ctx context.Context) { admin.MaintainPins(ctx, c) }},
		cluster.LeaderTask{Name: "count risks", Run: func(ctx context.Context) { admin.CountRisks(ctx, adminConfig, risks) }},
		cluster.LeaderTask{Name: "renew secrets from Vault", Run: func(ctx context.Context) { admin.RenewSecrets(ctx, adminConfig, n.health) }},
	)
	return nil
}

// permitSecretUse returns the last check before a client secret is sent to a token endpoint: the state must be fresh, and the use audited.
func permitSecretUse(c *cluster.Node, auditLog *audit.Log) func(ctx context.Context, name, credential string) error {
	return func(ctx context.Context, name, credential string) error {
		if err := c.Freshness().Check(); err != nil {
			return err
		}
		return auditLog.Append(ctx, audit.Record{
			ID: rand.Text(), Kind: auditrecord.KindUse, Upstream: name, Method: auditrecord.MethodToken, Decision: auditrecord.Allowed,
			Credential: credential,
		})
	}
}

// listForHealthCheck lists tools as an administrator would. The audit record names the token "health-check".
func listForHealthCheck(g *gateway.Gateway) credential.ListTools {
	return func(ctx context.Context, name string) {
		_, _ = g.ListTools(ctx, name, "health-check") // the gateway records the outcome
	}
}

// countCalls returns a function that fills in the last hour's calls from the usage totals.
func countCalls(totals *usage.Totals) func(context.Context, *activity.Report) error {
	return func(ctx context.Context, into *activity.Report) error {
		hour, err := totals.Report(ctx, usage.Query{Period: "1h", Now: time.Now()})
		for i, f := range hour.Series {
			into.Calls[i], into.Denied[i] = f.Calls(), f.Denied
		}
		return err
	}
}

// diskForecast returns a function that predicts when the audit log will have filled the disk. The result is nil if it will not.
func (n *Node) diskForecast() func() (*activity.Forecast, error) {
	return func() (*activity.Forecast, error) {
		growth, err := n.audit.Growth()
		if err != nil {
			return nil, err
		}
		free, err := n.cluster.Disk().Usable()
		if err != nil {
			return nil, fmt.Errorf("read the free space of the disk: %w", err)
		}
		days, fills := growth.DaysUntilFull(free, n.cfg.AuditRetention)
		if !fills {
			return nil, nil
		}
		return &activity.Forecast{Days: days, BytesPerDay: growth.PerDay()}, nil
	}
}
