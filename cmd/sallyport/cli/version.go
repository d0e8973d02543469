package cli

import (
	"cmp"
	"regexp"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
)

// release is the version of this source. The Makefile reads it from this line.
const release = "0.9.0"

// untaggedVersion matches the version that Go gives to a commit with no tag before it.
var untaggedVersion = regexp.MustCompile(`^v0\.0\.0-\d{14}-([0-9a-f]{8})[0-9a-f]*(\+dirty)?$`)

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

// withDefaults fills empty fields from Go's build information, which may be nil. It gives the same version as the Makefile does in a clone
// without tags.
func (b Build) withDefaults(info *debug.BuildInfo) Build {
	info = cmp.Or(info, &debug.BuildInfo{})
	version := info.Main.Version
	if untagged := untaggedVersion.FindStringSubmatch(version); untagged != nil {
		version = release + "-g" + untagged[1] + strings.Replace(untagged[2], "+", "-", 1)
	} else if version == "" || version == "(devel)" {
		version = release
	}
	b.Version = cmp.Or(b.Version, version)
	if b.Commit != "" {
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
