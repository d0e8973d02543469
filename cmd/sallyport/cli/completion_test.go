package cli

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
)

func TestShellCompletersAreRegisteredOnlyForExistingCommandsAndFlags(t *testing.T) {
	arguments, flags := argumentCompleters(), flagCompleters()
	for _, c := range commands((&app{}).root()) {
		path := strings.Join(commandPath(c), " ")
		delete(arguments, path)
		c.InheritedFlags().VisitAll(func(flag *pflag.Flag) { delete(flags, flag.Name) })
		c.LocalFlags().VisitAll(func(flag *pflag.Flag) {
			delete(flags, flag.Name)
			delete(flags, path+" --"+flag.Name)
		})
	}
	for path := range arguments {
		t.Errorf("a completer is registered for the unknown command %q", path)
	}
	for name := range flags {
		t.Errorf("a completer is registered for the unknown flag %q", name)
	}
}

func TestShellCompletionDoesNotHangOnAnUnresponsiveNode(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte("spa_x"), 0o600); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	status, out, _ := sallyport(t, "", "__complete", "get", "--addr", "https://"+silent.Addr().String(), "--token-file", token, "agents", "")
	if took := time.Since(began); status != exitDone || out != ":4\n" || took > 5*completionTimeout {
		t.Errorf("exit %d, stdout %q after %s, want a prompt exit 0 without suggestions", status, out, took)
	}
}
