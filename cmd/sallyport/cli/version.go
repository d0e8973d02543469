package cli

import (
	"cmp"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
)

// Build identifies the source that the binary was built from.
type Build struct {
	Version string `json:"version"`
	Commit  string `json:"commit,omitempty"`
	Date    string `json:"date,omitempty"` // the commit date
}

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version and commit",
		Args:  noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return a.print(c, a.program, func(t *table) { t.line(a.program.String()) })
		},
	}
}

func (b Build) String() string {
	text := "sallyport " + b.Version
	if b.Commit != "" {
		day, _, _ := strings.Cut(b.Date, "T")
		text += " (commit " + b.Commit[:min(12, len(b.Commit))] + " of " + day + ")"
	}
	return text
}

// withGoBuildInfo fills empty fields from Go's build information: the module version and, for a build in a clone, the commit.
func (b Build) withGoBuildInfo() Build {
	info, ok := debug.ReadBuildInfo()
	if ok && info.Main.Version != "(devel)" {
		b.Version = cmp.Or(b.Version, info.Main.Version)
	}
	b.Version = cmp.Or(b.Version, "dev")
	if !ok || b.Commit != "" {
		return b
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Commit = s.Value
		case "vcs.time":
			b.Date = s.Value
		}
	}
	return b
}
