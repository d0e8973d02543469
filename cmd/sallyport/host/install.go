package host

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

const (
	installTimeout        = 10 * time.Minute
	maxConcurrentInstalls = 4
	// installRetryDelay is how long calls get the error of a failed installation before one of them starts it again.
	installRetryDelay = 5 * time.Second
	// installPatience is how long a request waits for an installation, unless startTimeout is set. Scripts rely on their first call waiting,
	// so the host gives up only just before the gateway's default timeout, whose error would name no cause.
	installPatience = defaultStartTimeout - time.Second
)

// installed is a complete installation, which servers can only read.
type installed struct{ dir, program string }

// installation is one attempt to install the packages of an npx command.
type installation struct {
	began time.Time
	done  chan struct{} // closed once the following fields are set
	dir   string
	err   error
	ended time.Time
}

// installer installs the packages of npx commands once for all callers. Each attempt has a new directory. A link to it is made only when
// it is complete, so an interrupted attempt is never used.
type installer struct {
	launcher *launcher
	log      *slog.Logger
	ctx      context.Context
	cancel   context.CancelFunc
	slots    chan struct{}
	jobs     task.Background

	mu     sync.Mutex // protects latest, and keeps start from adding to jobs while close waits
	latest map[string]*installation
}

func newInstaller(l *launcher, log *slog.Logger) *installer {
	in := &installer{launcher: l, log: log, slots: make(chan struct{}, maxConcurrentInstalls), latest: map[string]*installation{}}
	in.ctx, in.cancel = context.WithCancel(context.Background())
	return in
}

func (in *installer) close() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.cancel()
	in.jobs.Wait()
}

// npmVariables returns the variables that configure npm.
func npmVariables(env []string) (selected []string) {
	for _, entry := range env {
		if upper := strings.ToUpper(entry); strings.HasPrefix(upper, "NPM_CONFIG_") || strings.HasPrefix(upper, "NPM_TOKEN=") {
			selected = append(selected, entry)
		}
	}
	return selected
}

// installKey is the same for servers that can use one installation.
func installKey(s *hosted) string {
	return shortHash(slices.Concat(s.Command[:1], s.npx.packages, s.npx.options, npmVariables(environ(s.Env)))...)
}

// start returns the server's installation, and begins one if there is none or it has failed.
func (in *installer) start(s *hosted) *installation {
	key := installKey(s)
	in.mu.Lock()
	defer in.mu.Unlock()
	if i := in.latest[key]; i != nil && (!isClosed(i.done) || i.err == nil || time.Since(i.ended) < installRetryDelay) {
		return i
	}
	i := &installation{began: time.Now(), done: make(chan struct{})}
	in.latest[key] = i
	in.jobs.Go(func() {
		defer close(i.done)
		log := in.log.With("server", s.name, "packages", strings.Join(s.npx.packages, " "))
		i.dir, i.err = task.Get(func() (string, error) { return in.install(s, key, log) })
		if i.err != nil && in.ctx.Err() == nil {
			log.Error("the server could not be installed", "error", i.err)
		}
		i.ended = time.Now()
	})
	return i
}

var errNotInstalled = errors.New("could not be installed: the host's log has the reason")

func (in *installer) hasFailed(s *hosted) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	i := in.latest[installKey(s)]
	return i != nil && isClosed(i.done) && i.err != nil
}

// holdRequest waits for the server's installation, and returns an error for the caller if it takes too long. That does not count as a
// failure of the server.
func (in *installer) holdRequest(r *request) error {
	ctx, s := r.ctx, r.server
	if s.npx == nil {
		return nil
	}
	i := in.start(s)
	if isClosed(i.done) {
		return nil
	}
	// The gateway's lists give up before this wait ends, so its probe gets the reason at once. Only that response can begin early: the
	// others need a status or a session id that depends on the server.
	if r.message.Method == methodDiscover {
		r.w.Header().Set(mcp.HeaderInstalling, "true")
		r.stream(nil)
	}
	select {
	case <-i.done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(s.StartTimeout.or(installPatience)):
		return fmt.Errorf("is still being installed (for %s so far): repeat the request in a minute", time.Since(i.began).Round(time.Second))
	}
}

// await returns the server's installation when it is complete.
func (in *installer) await(ctx context.Context, s *hosted) (*installed, error) {
	i := in.start(s)
	select {
	case <-i.done:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if i.err != nil {
		return nil, errNotInstalled
	}
	program, err := s.npx.findProgram(i.dir)
	if err != nil {
		in.log.Error("the server could not be installed", "server", s.name, "error", err)
		return nil, errNotInstalled
	}
	return &installed{i.dir, program}, nil
}

// install returns the directory of a complete installation. No process uses an earlier one, because the host has had none so far.
func (in *installer) install(s *hosted, key string, log *slog.Logger) (string, error) {
	packages := in.launcher.data.packages()
	link := filepath.Join(packages, key)
	previous := resolve(link)
	removeWithPrefix(packages, key+"-", filepath.Base(previous))
	if previous != "" && s.npx.isPinned() {
		return previous, nil
	}
	in.slots <- struct{}{}
	defer func() { <-in.slots }()
	if err := os.MkdirAll(packages, 0o700); err != nil {
		return "", err
	}
	dir, err := os.MkdirTemp(packages, key+"-")
	if err != nil {
		return "", err
	}
	log.Info("installing the server")
	if err = in.runNPM(s, dir, log); err == nil {
		err = publish(dir, link)
	}
	if err == nil {
		log.Info("the server is installed")
		return dir, nil
	}
	_ = removeTree(dir) // the next attempt removes a leftover
	if previous == "" {
		return "", err
	}
	log.Warn("the server could not be updated, so its previous installation is used", "error", err)
	return previous, nil
}

// publish makes link lead to dir, in a way that survives a loss of power.
func publish(dir, link string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := syncFiles(f); err != nil {
		return err
	}
	if err := os.Symlink(filepath.Base(dir), dir+".link"); err != nil {
		return err
	}
	return os.Rename(dir+".link", link)
}

// runNPM runs npm, and so the scripts of the packages, confined to dir and without the server's secrets.
func (in *installer) runNPM(s *hosted, dir string, log *slog.Logger) error {
	l := in.launcher
	npx, err := s.findProgram(s.Command[0])
	if err != nil {
		return err
	}
	dirs, remove, err := l.scratch()
	defer remove()
	if err != nil {
		return err
	}
	env, npm := inheritedVariables(s.ProxyPassword), filepath.Join(filepath.Dir(npx), "npm")
	useDirectories(env, dirs)
	settings := npmVariables(slices.Concat(os.Environ(), environ(s.Env)))
	read := slices.Concat(caPaths(env), npmCAFiles(l.npmrc, settings), programPaths(npm, env["PATH"]))
	g := l.hidden.grant(read, nil, l.writablePaths())
	g.Write = append(g.Write, resolveAll(append(dirs.all(), dir))...)
	args := []string{"install", "--prefix=" + dir, "--cache=" + filepath.Join(dirs.home, ".npm"), "--save", "--no-audit", "--no-fund"}
	if l.npmrc != "" && resolve(l.npmrc) != "" {
		g.Read, args = append(g.Read, resolve(l.npmrc)), append(args, "--userconfig="+resolve(l.npmrc))
	}
	ctx, cancel := context.WithTimeout(in.ctx, installTimeout)
	defer cancel()
	cmd := exec.Command(npm, slices.Concat(args, []string{"--no-update-notifier"}, s.npx.options, []string{"--"}, s.npx.packages)...)
	cmd.Env, cmd.Dir = slices.Concat(environ(env), settings), dir
	if err := errors.Join(ctx.Err(), confine(cmd, g)); err != nil {
		return err
	}
	child, err := startChild(cmd)
	if err != nil {
		return err
	}
	closeAll(child.stdin)
	out, readers := newOutput(log, tokensOf(settings).masker(), func(error) { cancel() }), new(task.Background)
	readers.Go(func() { out.logStream("stdout", child.stdout) })
	readers.Go(func() { out.logStream("stderr", child.stderr) })
	stop := task.AfterDone(ctx, func() { _ = cmd.Process.Kill() })
	err = cmd.Wait()
	stop()
	child.group.kill()
	defer task.AfterFunc(exitGrace, func() { closeAll(child.stdout, child.stderr) }).Stop() // a descendant may have left the group
	readers.Wait()
	closeAll(child.stdout, child.stderr)
	if err != nil {
		return fmt.Errorf("npm install: %w", errors.Join(ctx.Err(), err))
	}
	return nil
}

// npmCAFiles returns the files that npm's setting cafile names, in its file or its variables.
func npmCAFiles(npmrc string, settings []string) (paths []string) {
	text, _ := os.ReadFile(npmrc) // the default file need not exist
	for _, line := range slices.Concat(strings.Split(string(text), "\n"), settings) {
		name, value, _ := strings.Cut(line, "=")
		value = strings.Trim(value, " \t\r\"'")
		if strings.TrimPrefix(strings.ToLower(strings.TrimSpace(name)), "npm_config_") == "cafile" && filepath.IsAbs(value) {
			paths = append(paths, value)
		}
	}
	return paths
}

// tokensOf returns the secrets among npm's variables.
func tokensOf(settings []string) credential {
	values := map[string]crypto.Secret{}
	for _, entry := range settings {
		name, value, _ := strings.Cut(entry, "=")
		values[name] = crypto.SecretString(value)
	}
	maps.DeleteFunc(values, func(name string, _ crypto.Secret) bool { return !keyVariable.MatchString(name) })
	return credential{values: values}
}
