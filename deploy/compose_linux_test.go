package deploy

import (
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"
)

type composeService struct {
	Command, Volumes, Ports, Profiles []string
	Environment                       map[string]string
	Healthcheck                       struct{ Test []string }
	DependsOn                         map[string]any `yaml:"depends_on"`
	StopGracePeriod                   time.Duration  `yaml:"stop_grace_period"`
}

// compose simulates Docker Compose for compose.yaml. Services with a health check are nodes, and the others run until they exit.
type compose struct {
	*network
	services  map[string]composeService
	volumes   map[string]string // each volume's directory, or "" until the volume is first used
	nodes     map[string]*container
	processes map[string]*process
	addrs     sync.Map
}

func newCompose(t *testing.T, subnet byte) *compose {
	text, err := os.ReadFile("compose.yaml")
	check(t, err)
	var file struct {
		Services map[string]composeService
		Volumes  map[string]string
	}
	check(t, yaml.Unmarshal(text, &file))
	c := &compose{
		network: newNetwork(t, subnet), services: file.Services, volumes: file.Volumes,
		nodes: map[string]*container{}, processes: map[string]*process{},
	}
	c.serveDNS(func(name string) []netip.Addr {
		if addr, ok := c.addrs.Load(name); ok {
			return []netip.Addr{addr.(netip.Addr)}
		}
		return nil
	})
	return c
}

func (c *compose) create(name string) *container {
	service := c.services[name]
	created := c.newContainer(name, "options ndots:0")
	for key, value := range service.Environment {
		created.Env = append(created.Env, key+"="+value)
	}
	for _, volume := range service.Volumes {
		volume, readOnly := strings.CutSuffix(volume, ":ro")
		source, target, _ := strings.Cut(volume, ":")
		dir, declared := c.volumes[source]
		if !declared {
			c.t.Fatalf("%s: the volume %s is not declared", name, source)
		}
		if dir == "" {
			dir = c.t.TempDir()
			c.volumes[source] = dir
		}
		// Docker gives a new volume the owner and mode of the image's directory that it is mounted over, which here applies to the data
		// directory. Other volumes belong to root.
		if target == dataDir {
			check(c.t, os.Chown(dir, created.UID, created.GID))
			check(c.t, os.Chmod(dir, 0o700))
		}
		created.mount(dir, target, readOnly)
	}
	return created
}

// up simulates `docker compose up -d`.
func (c *compose) up() {
	c.t.Helper()
	for name, service := range c.services {
		if service.Healthcheck.Test != nil && c.nodes[name] == nil {
			c.nodes[name] = c.create(name)
			c.addrs.Store(name, c.nodes[name].addr)
			c.processes[name] = c.nodes[name].start(service.Command)
		}
	}
	for name, service := range c.services {
		if service.Healthcheck.Test == nil && service.Profiles == nil {
			c.run(name)
		}
	}
}

// run simulates `docker compose run`, with the restart policy on-failure.
func (c *compose) run(name string) {
	c.t.Helper()
	for node := range c.services[name].DependsOn {
		c.waitHealthy(node)
	}
	job := c.create(name)
	eventually(c.t, name, func() error {
		_, err := job.exec(c.services[name].Command...)
		return err
	})
}

func (c *compose) waitHealthy(name string) {
	c.t.Helper()
	test := c.services[name].Healthcheck.Test
	if test[0] != "CMD" || test[1] != entrypoint {
		c.t.Fatalf("the health check %v does not run the image's entrypoint", test)
	}
	eventually(c.t, name+" to be healthy", func() error {
		_, err := c.nodes[name].exec(test[2:]...)
		return err
	})
}

// remove simulates `docker compose rm --stop`.
func (c *compose) remove(names ...string) {
	c.t.Helper()
	for _, name := range names {
		check(c.t, c.processes[name].terminate(c.services[name].StopGracePeriod))
		c.addrs.Delete(name)
		c.detach(c.nodes[name].endpoint)
		delete(c.nodes, name)
	}
}

func TestComposeClusterServesCallsAndSurvivesVolumeLoss(t *testing.T) {
	t.Parallel()
	c := newCompose(t, 7)
	step(t, "up")
	c.up()
	names := slices.Sorted(maps.Keys(c.nodes))
	ids := waitMembers(c.nodes["node1"], []string{"node1", "node2", "node3"})
	for i, name := range names {
		service, port := c.services[name], 8443+i
		if !slices.Contains(service.Command, fmt.Sprint("--advertise=https://localhost:", port)) ||
			!slices.Equal(service.Ports, []string{fmt.Sprintf("127.0.0.1:%d:8443/tcp", port), fmt.Sprintf("127.0.0.1:%d:8443/udp", port)}) {
			t.Errorf("%s does not publish and advertise the port %d", name, port)
		}
	}

	ca, err := os.ReadFile(filepath.Join(c.volumes["node1"], "ca.pem"))
	check(t, err)
	u := newUser(c.newContainer("user", ""), c.nodes["node1"], string(ca), "https://node1:8443")
	server := newUpstream(c.network)
	u.apply(server.resources(server.ca))
	u.issueAgentToken()
	verify := func(fresh ...string) {
		t.Helper()
		before := ids
		for name, node := range c.nodes {
			c.waitHealthy(name)
			u.callNode("localhost", node.addr)
		}
		ids = waitMembers(c.nodes["node1"], names)
		if got := replaced(before, ids); !slices.Equal(got, fresh) {
			t.Fatalf("new ids for %v, want them for %v", got, fresh)
		}
	}
	verify()

	step(t, "lose the volume of node3, whose token is used up")
	c.remove("node3")
	c.volumes["node3"] = ""
	c.up()
	verify("node3")

	step(t, "down and up")
	c.remove(names...)
	c.up()
	verify()

	step(t, "lose the volume of node1")
	c.remove("node1")
	c.volumes["node1"] = ""
	c.run("token1")
	c.up()
	verify("node1")
}
