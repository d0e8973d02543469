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
)

func hostCommand(version string) *cobra.Command {
	command := &cobra.Command{
		Use:   "host FILE",
		Short: "Serve stdio MCP servers to the gateway",
		Long: `Serve the stdio MCP servers that FILE names to the gateway, each at a URL of its own. Every caller gets a separate
process, with the gateway's secrets as environment variables. Only requests with the gateway's identity assertion are
accepted. "sallyport import --host" writes the file.

Run the host on another machine than the nodes, or as another user. SIGTERM or SIGINT stops it and its processes after
running calls finish, or after 30 seconds. SIGHUP reloads the file's servers.`,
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
			log := newLogger(c.ErrOrStderr(), slog.LevelInfo, isTerminal(c.ErrOrStderr()))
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
