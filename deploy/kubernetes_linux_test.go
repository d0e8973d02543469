package deploy

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"slices"
	"strings"
	"testing"

	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

const (
	voter0, voter1, voter2 = "sallyport-voter-0", "sallyport-voter-1", "sallyport-voter-2"
	edge0, edge1           = "sallyport-edge-0", "sallyport-edge-1"

	serviceHost = "sallyport." + namespace + ".svc"
	adminHost   = "sallyport-admin." + namespace + ".svc"
)

// installation is an installed Helm release, with an upstream and a user who may call that upstream.
type installation struct {
	*kubernetes
	user user
	ids  map[string]string
}

func install(t *testing.T, subnet byte, values ...string) *installation {
	t.Helper()
	t.Parallel()
	step(t, "install")
	k := newKubernetes(t, subnet)
	server := newUpstream(k.network)
	k.api.updateConfigMap("company-ca", map[string]string{"upstream.pem": server.ca})
	chain, key := newCertificate(t, serviceHost, adminHost)
	k.secrets["tls"] = map[string]string{"tls.crt": chain, "tls.key": key, "ca.crt": chain}
	k.secrets["voter-key"], k.secrets["edge-key"] = newKeySecret(), newKeySecret()
	k.upgrade(append(values, `extraCAConfigMap: company-ca`)...)

	i := &installation{kubernetes: k}
	i.signIn()
	i.user.apply(server.resources(""))
	i.user.issueAgentToken()
	i.verify(k.podNames()...)
	return i
}

func newKeySecret() map[string]string {
	key := make([]byte, 32)
	rand.Read(key)
	return map[string]string{"node.key": "sallyport-kek-v1:" + base64.StdEncoding.EncodeToString(key)}
}

// signIn sets up the simulated user who runs admin commands. That user trusts the cluster's own CA, or the CA of the custom TLS
// certificate if the pods have one.
func (i *installation) signIn() {
	var ca string
	eventually(i.t, "the cluster's CA", func() error {
		if ca = i.api.configMap("sallyport-ca")["ca.pem"]; ca == "" {
			return errors.New("the ConfigMap is empty")
		}
		return nil
	})
	if slices.ContainsFunc(i.pods[voter0].Spec.Volumes, func(v corev1.Volume) bool { return v.Name == "tls" }) {
		ca = i.secrets["tls"]["ca.crt"]
	}
	i.user = newUser(i.newContainer("user", podResolver), i.pods[voter0].container, ca, "https://"+adminHost)
}

// verify checks that every pod is a cluster member and serves calls. It also checks that exactly the pods named in `fresh` have changed
// their node ids since verify last ran.
func (i *installation) verify(fresh ...string) {
	i.t.Helper()
	ids := waitMembers(i.pods[voter0].container, i.podNames())
	if got := replaced(i.ids, ids); !slices.Equal(got, fresh) {
		i.t.Fatalf("new ids for %v, want them for %v", got, fresh)
	}
	i.ids = ids
	for _, p := range i.pods {
		i.user.callNode(serviceHost, p.addr)
	}
	i.user.call("https://" + serviceHost)
}

// backUp runs the chart's backup CronJob, and checks that the resulting archive can be decrypted with the voters' node key.
func (i *installation) backUp() {
	i.t.Helper()
	i.secrets["backup-token"] = map[string]string{"token": i.user.admin("token", "issue", "--admin", "backup", "--ttl", "365d") + "\n"}
	i.upgrade(withBackup)
	i.runJob("nightly", "sallyport-backup")
	archive := i.mountArchive()
	if out := i.user.mustExec(append([]string{"backup", "inspect"}, archive...)...); !strings.Contains(out, " decrypted, 0 corrupt") {
		i.t.Fatalf("the archive does not open:\n%s", out)
	}
}

// mountArchive mounts the backup and its key in the user's container, and returns the command-line arguments that name them.
func (i *installation) mountArchive() []string {
	i.user.mount(i.claims["backups"], "/backup", true)
	keys := i.t.TempDir()
	writeFile(i.t, keys+"/node.key", i.secrets["voter-key"]["node.key"], 0o400)
	check(i.t, applyFSGroup(keys, i.user.GID, 0o440))
	i.user.mount(keys, "/key", true)
	return []string{"/backup/nightly.tar.gz", "--key", "/key/node.key"}
}

func TestPodsRejoinWithNewAddresses(t *testing.T) {
	i := install(t, 1, `{edges: {replicas: 2}, serviceMonitor: {enabled: true}}`)
	scrape := named[*monitoringv1.ServiceMonitor](i.release, "sallyport").Spec.Endpoints[0]
	eventually(t, "metrics", func() error {
		text, err := i.pods[edge0].get(&corev1.HTTPGetAction{Path: scrape.Path, Port: intstr.FromString(scrape.Port)})
		if err == nil && !strings.Contains(text, "sallyport_staleness_seconds") {
			t.Fatalf("the metrics lack sallyport_staleness_seconds:\n%s", text)
		}
		return err
	})

	step(t, "kill all pods")
	i.killPods(i.podNames()...)
	i.reconcile()
	i.verify()

	step(t, "revoke without a quorum")
	i.killPods(voter0, voter1)
	eventually(t, "the last voter to be unready", func() error {
		if i.pods[voter2].ready() == nil {
			return errors.New("it is ready")
		}
		return nil
	})
	_, err := i.user.exec("revoke", "agent", "Tester", "--addr", i.user.adminURL, "--token-file", "/admin.token")
	if err == nil || !strings.Contains(err.Error(), "pending") {
		t.Fatalf("err = %v, want a pending revocation", err)
	}
}

// After a reinstall, pod 0 has lost its volume, the CA's ConfigMap is empty, and at first no other pod is reachable. That looks like a
// first installation, but pod 0 must join the existing cluster instead of creating a new one.
func TestPod0DoesNotBootstrapASecondCluster(t *testing.T) {
	i := install(t, 8)

	step(t, "reinstall with all volumes but that of pod 0")
	i.killPods(i.podNames()...)
	i.api.updateConfigMap("sallyport-ca", map[string]string{"ca.pem": ""})
	i.deleteVolume(voter0)
	i.reconcile()
	i.verify(voter0)
}

func TestEdgesScaleDownAndUp(t *testing.T) {
	i := install(t, 3, `edges: {replicas: 2, removeAfter: 1m}`)

	step(t, "scale down")
	i.upgrade(`edges: {replicas: 1}`)
	i.verify()

	step(t, "scale up")
	i.upgrade(`edges: {replicas: 3}`)
	i.verify(edge1, "sallyport-edge-2")
}

func TestNumberOfVotersCanBeChanged(t *testing.T) {
	i := install(t, 4)
	added := []string{"sallyport-voter-3", "sallyport-voter-4"}

	step(t, "scale up and change the URL, which updates the others one by one")
	i.user.apply(`{apiVersion: sallyport/v1, kind: Cluster, metadata: {name: default}, spec: {podVoters: 5}}`)
	i.upgrade(`{voters: {replicas: 5}, url: "https://gateway.example"}`)
	i.verify(added...)
	i.user.callNode("gateway.example", i.pods[voter0].addr)

	// As the manual says, the surplus voters are removed from the cluster before the Helm upgrade. The upgrade restarts each pod, and a
	// restart while two of five voters are missing would lose the quorum.
	step(t, "scale down")
	for _, name := range slices.Backward(added) {
		i.deletePod(name)
		i.user.admin("node", "remove", i.ids[name])
		i.deleteVolume(name)
	}
	i.upgrade(`voters: {replicas: 3}`)
	i.verify()
}

func TestBackupRestoresALostCluster(t *testing.T) {
	i := install(t, 5, `voters: {keySecret: voter-key}`)
	i.backUp()

	step(t, "lose all volumes")
	for _, name := range i.podNames() {
		i.killPods(name)
		i.deleteVolume(name)
	}
	i.api.updateConfigMap("sallyport-ca", map[string]string{"ca.pem": ""})
	i.reconcile()

	step(t, "restore")
	i.signIn()
	restore := append([]string{"backup", "restore", "--yes", "--token-file", "/admin.token"}, i.mountArchive()...)
	eventually(t, "a restore at the leader", func() error {
		list, err := members(i.pods[voter0].container)
		leader := slices.IndexFunc(list, func(m member) bool { return m.Leader })
		if leader < 0 {
			return errors.Join(errors.New("there is no leader"), err)
		}
		// Pointing localhost at the leader's pod simulates `kubectl port-forward`.
		i.user.write("/etc/hosts", i.pods[list[leader].name()].addr.String()+" localhost\n")
		_, err = i.user.exec(append(restore, "--addr", "https://localhost:8443")...)
		return err
	})
	i.user.issueAgentToken()
	i.verify(i.podNames()...)
}

func TestInstallWithACustomCertificateAndAPrivateAdminAPI(t *testing.T) {
	i := install(t, 6, `{tls: {secret: tls, caKey: ca.crt}, admin: {public: false}, service: {udp: none}}`,
		`{voters: {replicas: 1, keySecret: voter-key}, edges: {replicas: 1, keySecret: edge-key}}`)
	_, err := i.user.exec("get", "agents", "--addr", "https://"+serviceHost, "--token-file", "/admin.token")
	if err == nil || !strings.Contains(err.Error(), "nothing here") {
		t.Errorf("the admin API on the public Service: %v, want it not to be found", err)
	}
	i.backUp()
}
