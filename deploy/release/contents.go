package main

import (
	"io/fs"
	"os"
	"os/exec"
)

const (
	binaryPath  = "/usr/bin/sallyport"
	configPath  = "/etc/sallyport/node.yaml"
	docDir      = "/usr/share/doc/sallyport"
	licensePath = docDir + "/copyright"
	schemaName  = "sallyport.schema.json"
	zshPath     = "/usr/share/zsh/site-functions/_sallyport"

	alertsFile    = "deploy/prometheus/alerts.yaml"
	dashboardFile = "deploy/grafana/sallyport.json"
)

// content is a file that is shipped in both archives and packages.
type content struct {
	archived  string // its path in an archive
	installed string // its path in a package
	data      []byte
}

func (c content) mode() fs.FileMode {
	if c.installed == binaryPath {
		return 0o755
	}
	return 0o644
}

func (p program) contents() []content {
	return []content{{"sallyport", binaryPath, p.binary}, {"LICENSE", licensePath, p.licenses}}
}

// sharedContents returns the files that are the same on every platform.
func (r release) sharedContents(executable string) ([]content, error) {
	contents, err := r.manPages(executable, nil, summary)
	if err != nil {
		return nil, err
	}
	for _, c := range []struct{ shell, archived, installed string }{
		{"bash", "completions/sallyport.bash", "/usr/share/bash-completion/completions/sallyport"},
		{"fish", "completions/sallyport.fish", "/usr/share/fish/vendor_completions.d/sallyport.fish"},
		{"zsh", "completions/_sallyport", zshPath},
	} {
		script, err := output(exec.Command(executable, "completion", c.shell))
		if err != nil {
			return nil, err
		}
		contents = append(contents, content{c.archived, c.installed, script})
	}
	schema, err := output(exec.Command(executable, "schema"))
	if err != nil {
		return nil, err
	}
	contents = append(contents, content{schemaName, "/usr/share/sallyport/" + schemaName, schema})

	source := os.DirFS(r.source)
	copied := []content{
		{archived: "deploy/systemd/node.yaml", installed: configPath},
		{archived: "deploy/systemd/sallyport.service", installed: "/usr/lib/systemd/system/sallyport.service"},
		{archived: "deploy/systemd/sallyport-host.service", installed: "/usr/lib/systemd/system/sallyport-host.service"},
		{archived: "deploy/systemd/sallyport-backup.service", installed: "/usr/lib/systemd/system/sallyport-backup.service"},
		{archived: "deploy/systemd/sallyport-backup.timer", installed: "/usr/lib/systemd/system/sallyport-backup.timer"},
		{archived: alertsFile, installed: docDir + "/alerts.yaml"},
		{archived: dashboardFile, installed: docDir + "/dashboard.json"},
	}
	docs, err := manualFiles(source)
	if err != nil {
		return nil, err
	}
	for _, c := range append(copied, docs...) {
		c.data, err = fs.ReadFile(source, c.archived)
		if err != nil {
			return nil, err
		}
		contents = append(contents, c)
	}
	return contents, nil
}
