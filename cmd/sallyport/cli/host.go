package cli

import (
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/host"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

func hostCommand(version string) *cobra.Command {
	command := &cobra.Command{
		Use:   "host FILE",
		Short: "Serve stdio MCP servers to the gateway",
		Long: `Serve the stdio MCP servers that FILE names to the gateway, each at a URL of its own. Every caller gets a separate
process, with the gateway's secrets as environment variables. Only requests with the gateway's identity assertion are
accepted. "sallyport import --host" writes the file.

Run the host on another machine than the nodes, or as another user. SIGTERM or SIGINT stops it and its processes after
running calls finish, or after 30 seconds. SIGHUP reloads the file's servers.

` + hostSettingsHelp,
		Args: args(1, 1, "the host's file"),
		RunE: func(c *cobra.Command, args []string) error {
			// Catch SIGHUP first, so that an early request to reload does not kill the process.
			hangup := make(chan os.Signal, 1)
			signal.Notify(hangup, syscall.SIGHUP)
			defer signal.Stop(hangup)
			cfg, err := host.Load(args[0])
			if err != nil {
				return err
			}
			address, err := cfg.ListenAddress()
			if err != nil {
				return err
			}
			log, restoreLog := task.RecordPanics(newLogger(c.ErrOrStderr(), slog.LevelInfo, isTerminal(c.ErrOrStderr())).Handler())
			defer restoreLog()
			h, err := host.New(cfg, version, log)
			if err != nil {
				return err
			}
			listener, err := new(net.ListenConfig).Listen(c.Context(), "tcp", address)
			if err != nil {
				return err
			}
			defer listener.Close()
			if cfg.MetricsListen != "" {
				metrics, err := new(net.ListenConfig).Listen(c.Context(), "tcp", cfg.MetricsListen)
				if err != nil {
					return fmt.Errorf("listen for metrics: %w: set another metricsListen", err)
				}
				server := &http.Server{Handler: h.Metrics(), ReadHeaderTimeout: 10 * time.Second}
				defer server.Close()
				go func() { _ = server.Serve(metrics) }() // it retries failed accepts until Close
			}
			note(c, "serving at %s", cfg.URL)
			if err := notifyManager("READY=1"); err != nil {
				log.Warn("cannot notify the service manager that the host is ready", "error", err)
			}
			stopped := make(chan error, 1)
			go func() { stopped <- h.Serve(c.Context(), listener) }()
			for {
				select {
				case <-hangup:
					h.Reload()
				case err := <-stopped:
					return err
				}
			}
		},
	}
	command.AddCommand(hostForgetCommand())
	return command
}

const hostSettingsHelp = `Settings of the file, with their defaults in parentheses:

  url                    # the URL at which nodes reach the host; /healthz responds with 200
  listen                 # the address to listen on (the port of url); a proxy must keep the path
  metricsListen          # an address for /metrics, without TLS or authentication
  tlsCert, tlsKey        # PEM files, relative to FILE, which are read again when they change
  insecure               # permits plain http in url for addresses other than loopback
  gateway                # the cluster's publicURL, whose keys the host keeps while it is unreachable
  gatewayCA              # a further CA for gateway, as PEM or the path of a file
  maxProcesses           # the limit for all processes (256), besides four for each server's lists
  maxProcessesPerCaller  # the limit for one caller (32)
  isolation              # gives each caller its own directories, and confines every process
  requireIsolation       # refuses to start where the kernel cannot protect files
  dataDir                # holds callers' files and packages ($STATE_DIRECTORY or ~/.local/state/sallyport-host); one for each host
  npmrc                  # the registry and its token (~/.npmrc); installers also get NPM_TOKEN and npm_config_*
  lease                  # a shorter limit for how long a process runs without a fresh assertion (5m)
  servers                # the servers, by name

Settings of a server:

  command, args  # the program and its arguments; no shell is involved
  dir            # the working directory (the caller's own, or the host's without isolation); read-only unless it is in write
  read, write    # further absolute paths that confined processes can read and execute, or also change
  env            # fixed variables; of the host's own, only PATH, LANG, TZ and those for proxies and CAs pass
  proxyPassword  # passes on a proxy URL that has a user or a password
  secrets        # maps variables to the headers of the upstream's credential
  shared         # lets callers with the same credential share a process, which cannot send requests or logs to clients
  roots          # lets the server ask for the client's roots, so that clients can name directories of the host
  ignoreNonJSON  # logs lines on stdout that are not JSON-RPC (true); with false, they end the process
  idle           # ends a process after this long without a call (30m)
  timeout        # cancels a call after this long without a response or progress (10m)
  startTimeout   # the limit for the server's first response (2m)

In command and env, {home}, {tmp} and {work} become the caller's directories. {caller} becomes a stable hash of the
caller, also in read and write; such a path in write is created. A granted path is left out if it leads through a
symbolic link that a server can change. Without isolation, processes also get HOME, TMPDIR and XDG_RUNTIME_DIR.

For an OAuth token, name the header Authorization in secrets: "Bearer" is removed. Write a secret of several lines as
=?base64?VALUE?=. A process ends if it writes a line of over 16 MiB, or over 1,000 lines a second for long.`
