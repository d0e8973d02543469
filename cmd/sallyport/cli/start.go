package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/url"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/internal/timetext"
	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/node/server"
)

func (a *app) nodeStart() *cobra.Command {
	var wait bool
	var settings *config.Settings
	c := &cobra.Command{
		Use:   "start",
		Short: "Run a node",
		Long: `Run a node. SIGTERM or SIGINT stops it: after --shutdown-delay, running calls get 30 seconds to finish, and the node exits
within 60. A second signal stops it within a second, even if tokens or audit records are then lost. SIGHUP reloads the TLS certificate.

Every setting is also an environment variable (SALLYPORT_DATA_DIR for --data-dir) and a key in the --config file.

At a terminal, the data directory defaults to ~/.local/state/sallyport, where other commands find the node. It is
$SALLYPORT_CONFIG_DIR/data or $XDG_STATE_HOME/sallyport if that variable is set. Services and scripts must set --data-dir.`,
		Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if isAttended(c) { // a service that has lost its setting must not bootstrap a second cluster
				settings.DefaultDataDir = userDataDir()
			}
			cfg, err := settings.Load(os.Environ())
			if err != nil {
				return usagef("the configuration of the node is not valid: %s", err)
			}
			return a.serve(c, cfg, wait, func(ctx context.Context, log *slog.Logger) (*server.Node, error) {
				return server.Start(ctx, cfg, a.version, log)
			})
		},
	}
	settings = config.AddFlags(c.Flags())
	waitFlag(c, &wait)
	return c
}

const maxJoinAddresses = 64

func (a *app) nodeJoin() *cobra.Command {
	var token string
	var timeout time.Duration
	var wait bool
	var settings *config.Settings
	c := &cobra.Command{
		Use:   "join --token T ADDRESS...",
		Short: "Join a cluster and run the node",
		Long: `Join a cluster, then run the node like "node start". The token comes from "sallyport node token create". ADDRESS is the
host:port of any voter's --cluster-listen. Every node needs its own data directory and key-encryption key. A node that
is already a member just starts.

While no voter responds or the cluster has no leader, the command keeps trying for --join-timeout. If the cluster refuses the
node, the command fails at once.`,
		Args: cobra.MatchAll(args(1, maxJoinAddresses, "the cluster address of a voter, host:port"), refuseURLs),
		RunE: func(c *cobra.Command, addresses []string) error {
			cfg, err := settings.Load(os.Environ())
			if err != nil {
				return usagef("the configuration of the node is not valid: %s", err)
			}
			if timeout < 0 {
				return usagef("--join-timeout must not be negative: give a duration such as 5m, or 0 for one attempt")
			}
			cfg.JoinTimeout = timeout
			joining, err := readJoinToken(c.InOrStdin(), token)
			if err != nil {
				return err
			}
			return a.serve(c, cfg, wait, func(ctx context.Context, log *slog.Logger) (*server.Node, error) {
				return server.Join(ctx, cfg, joining, addresses, a.version, log)
			})
		},
	}
	settings = config.AddFlags(c.Flags())
	waitFlag(c, &wait)
	timetext.DurationFlag(c.Flags(), &timeout, "join-timeout", time.Minute, "how long to wait for a voter that is starting; 0 tries once")
	c.Flags().StringVar(&token, "token", "", "join token, or - to read it from standard input (SALLYPORT_JOIN_TOKEN)")
	return c
}

// refuseURLs explains the mistake of joining at a node's public URL, which would otherwise be tried until the timeout.
func refuseURLs(_ *cobra.Command, addresses []string) error {
	for _, address := range addresses {
		if u, err := url.Parse(address); err == nil && u.Host != "" {
			return usagef("%s is a URL, but nodes join at a voter's --cluster-listen, by default %s: "+
				"`sallyport node token create` prints the command",
				u.Redacted(), net.JoinHostPort(u.Hostname(), "7443"))
		}
	}
	return nil
}

// readJoinToken returns the token from --token, stdin or the environment. The last two keep it out of the process list.
func readJoinToken(in io.Reader, text string) (crypto.JoinToken, error) {
	switch text {
	case "":
		text = os.Getenv("SALLYPORT_JOIN_TOKEN")
	case "-":
		line, err := readInput("-", 4<<10, in)
		if err != nil {
			return crypto.JoinToken{}, fmt.Errorf("read the join token: %w", err)
		}
		text = string(line)
	}
	if strings.TrimSpace(text) == "" {
		return crypto.JoinToken{}, usagef("a join token is needed: create one with `sallyport node token create` and pass it with --token")
	}
	return crypto.ParseJoinToken(strings.TrimSpace(text))
}

func waitFlag(c *cobra.Command, wait *bool) {
	c.Flags().BoolVar(
		wait, "wait", false, "report readiness, also to systemd, only once the node can vote",
	)
}

// serve runs a node until it stops. The command's context ends at the first SIGTERM or SIGINT.
func (a *app) serve(c *cobra.Command, cfg config.Node, wait bool, start func(context.Context, *slog.Logger) (*server.Node, error)) error {
	defer paceCollector()()
	relaxTimers()
	log, restoreLog := task.RecordPanics(nodeLogger(c.ErrOrStderr(), cfg, isTerminal(c.ErrOrStderr())).Handler())
	defer restoreLog()
	unsetMalformedOTel(log)
	routeOTelLog(log)
	defer followMemoryLimit(os.DirFS("/"), os.Getenv(ecsMetadataVariable), log)()
	// Catch SIGHUP before the node starts, so that an early reload request does not kill the process.
	hangup := make(chan os.Signal, 1)
	signal.Notify(hangup, syscall.SIGHUP)
	defer signal.Stop(hangup)
	node, err := start(c.Context(), log)
	if err != nil {
		return err
	}
	if !wait {
		announce(c, cfg, node, log)
	}
	voted := make(chan error, 1)
	if wait || node.AwaitsVote() {
		go func() { voted <- node.AwaitVote(c.Context()) }()
	}
	for {
		select {
		case err := <-voted:
			switch {
			case err != nil:
			case wait:
				announce(c, cfg, node, log)
			default:
				note(c, "the node has its vote")
			}
		case <-hangup:
			if err := node.Reload(); err != nil {
				log.Error("the TLS certificate was not reloaded; the old one stays in use", "error", err)
			}
		case <-node.Done():
			if err := node.Err(); err != nil {
				return fmt.Errorf("the node stopped: %w", err)
			}
			note(c, "the node has left its cluster; its data directory cannot be used again")
			return drain(node, 0, log)
		case <-c.Context().Done():
			if isTerminal(c.ErrOrStderr()) {
				note(c, "stopping after the running calls; a second Ctrl-C stops at once")
			}
			return drain(node, cfg.ShutdownDelay, log)
		}
	}
}

// announce tells the operator and the service manager that the node is serving.
func announce(c *cobra.Command, cfg config.Node, node *server.Node, log *slog.Logger) {
	note(c, "serving at %s", node.URL())
	if console := node.ConsoleURL(); console != "" {
		note(c, "the console is at %s", console)
	}
	if cfg.TLSCert == "" {
		note(c, "clients have to trust %s (SALLYPORT_CACERT)", node.CACertPath())
	}
	if _, err := os.Stat(node.AdminTokenPath()); err == nil && cfg.Bootstrap {
		note(c, "an owner's admin token, valid for 24 hours from its creation, is in %s", node.AdminTokenPath())
	}
	if node.AwaitsVote() {
		note(c, "the node has no vote yet: it gets it once it has caught up, and until then the other voters must keep running")
	}
	if err := notifyManager("READY=1"); err != nil {
		log.Warn("cannot notify the service manager that the node is ready", "error", err)
	}
}

// notifyManager sends a message to systemd's notification socket (sd_notify(3)), if there is one.
func notifyManager(message string) error {
	socket := os.Getenv("NOTIFY_SOCKET")
	if socket == "" {
		return nil
	}
	conn, err := net.Dial("unixgram", socket) // Go also treats a leading @ as an abstract socket
	if err != nil {
		return err
	}
	_, err = conn.Write([]byte(message))
	return errors.Join(err, conn.Close())
}

// drain stops the node. It serves for delay, and then waits for calls in flight, until the timeout or a second signal.
func drain(node *server.Node, delay time.Duration, log *slog.Logger) error {
	if delay > 0 {
		log.Info("stopping: /readyz fails, and calls are still served", "for", delay.String())
		if err := notifyManager(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", (delay + 2*server.CallsTimeout).Microseconds())); err != nil {
			log.Warn("cannot ask the service manager to wait for --shutdown-delay", "error", err)
		}
	}
	log.Info("stopping: letting the calls in flight finish", "limit", server.CallsTimeout.String())
	interrupted, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := awaitShutdown(interrupted, delay, node.Shutdown); err != nil {
		return fmt.Errorf("stop the node: %v", err) // %v, because a wrapped cancellation would be printed as just "interrupted"
	}
	return nil
}

const (
	// exitTimeout is how long after --shutdown-delay the process exits at the latest. Service managers kill it after 60 seconds.
	exitTimeout = server.ShutdownTimeout + 3*time.Second
	// interruptGrace lets a node close its connections after a second signal, so that its clients need not wait for a timeout.
	interruptGrace = 500 * time.Millisecond
)

// awaitShutdown runs shutdown, and stops waiting for it after exitTimeout, or once interrupted is done. The process must then exit, which
// the data directory survives like a crash.
func awaitShutdown(interrupted context.Context, delay time.Duration, shutdown func(context.Context) error) error {
	calls, cancel := context.WithTimeoutCause(interrupted, delay+server.CallsTimeout,
		errors.New("calls were still running after "+server.CallsTimeout.String()))
	defer cancel()
	stopped := make(chan error, 1)
	task.Go(func() { stopped <- task.Run(func() error { return shutdown(calls) }) })
	const remedy = "start the node again, because tokens and audit records may exist only on its disk"
	select {
	case err := <-stopped:
		return err
	case <-time.After(delay + exitTimeout):
		return fmt.Errorf("the shutdown did not finish within %s: %s", exitTimeout, remedy)
	case <-interrupted.Done():
	}
	select {
	case err := <-stopped:
		return err
	case <-time.After(interruptGrace):
		return errors.New("a second signal interrupted the shutdown, and any running calls were cut off: " + remedy)
	}
}
