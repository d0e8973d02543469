//go:build kubernetes && linux

package kubernetes

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
)

const (
	nodeName    = "node"
	nodeIP      = "10.99.0.1"
	serviceCIDR = "10.96.0.0/16"
	podCIDR     = "10.244.0.0/24"

	configDir   = "/etc/kubernetes"
	pki         = configDir + "/pki"
	adminConfig = configDir + "/super-admin.conf"
	pauseImage  = "sandbox.test/pause:1"
)

// startKubernetes starts a cluster of one machine, with local volumes and without DNS.
func startKubernetes(t *testing.T) {
	run(t, "hostname "+nodeName)
	write(t, "/etc/hosts", "127.0.0.1 localhost\n"+nodeIP+" "+nodeName+"\n")
	write(t, "/etc/resolv.conf", "")
	// Kubernetes needs a default route and an address besides loopback, so the test creates a veth pair. Both of its ends
	// stay in the test's network namespace.
	pipe(t, `link set lo up
link add eth0 type veth peer name eth1
address add `+nodeIP+`/24 dev eth0
link set eth0 up
link set eth1 up
route add default dev eth0
`, "ip -batch -")
	write(t, "/proc/sys/net/ipv4/ip_forward", "1")

	startContainerd(t)
	startControlPlane(t)
	startKubelet(t)
	createVolumes(t)
}

// startControlPlane runs the components as plain processes, because their images cannot be pulled. kubeadm only creates their credentials.
func startControlPlane(t *testing.T) {
	version := run(t, "kubeadm version -o short")
	write(t, configDir+"/kubeadm.yaml", `apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: `+nodeIP+`}
nodeRegistration: {name: `+nodeName+`, criSocket: "unix:///run/containerd/containerd.sock"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: `+version+`
encryptionAlgorithm: ECDSA-P256
networking: {serviceSubnet: `+serviceCIDR+`}
`)
	for _, phase := range []string{"certs", "kubeconfig"} {
		run(t, "kubeadm init phase "+phase+" all --config "+configDir+"/kubeadm.yaml")
	}
	start(t, "etcd --data-dir /run/etcd")
	start(t, strings.ReplaceAll(`kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address `+nodeIP+`
		--service-cluster-ip-range `+serviceCIDR+` --authorization-mode Node,RBAC --enable-priority-and-fairness=false
		--client-ca-file PKI/ca.crt --tls-cert-file PKI/apiserver.crt --tls-private-key-file PKI/apiserver.key
		--service-account-issuer https://kubernetes.default.svc.cluster.local
		--service-account-key-file PKI/sa.pub --service-account-signing-key-file PKI/sa.key --kubelet-preferred-address-types InternalIP
		--kubelet-client-certificate PKI/apiserver-kubelet-client.crt --kubelet-client-key PKI/apiserver-kubelet-client.key`, "PKI", pki))
	retry(t, "", "kubectl get --raw /readyz")
	run(t, "kubectl create clusterrolebinding exec --clusterrole system:kubelet-api-admin --user kube-apiserver-kubelet-client")
	start(t, `kube-controller-manager --kubeconfig `+configDir+`/controller-manager.conf --leader-elect=false --secure-port 0
		--use-service-account-credentials --root-ca-file `+pki+`/ca.crt --node-monitor-grace-period 10m`)
	start(t, "kube-scheduler --kubeconfig "+configDir+"/scheduler.conf --leader-elect=false --secure-port 0")
}

// startContainerd starts containerd and imports the images. Like startKubelet, it switches off the features that need privileges on the
// host, such as cgroups, AppArmor and OOM scores.
func startContainerd(t *testing.T) {
	write(t, "/etc/containerd/config.toml", `version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "`+pauseImage+`"
disable_cgroup = true
disable_hugetlb_controller = true
disable_apparmor = true
restrict_oom_score_adj = true
cni.bin_dir = "/usr/lib/cni"
`)
	write(t, "/etc/cni/net.d/pods.conflist", `{"cniVersion": "1.0.0", "name": "pods", "plugins": [
	{"type": "ptp", "ipam": {"type": "host-local", "subnet": "`+podCIDR+`", "routes": [{"dst": "0.0.0.0/0"}]}}]}`)
	start(t, "containerd")
	retry(t, "", "ctr version")
	pipe(t, pauseArchive(t), "ctr -n k8s.io images import -")
	run(t, "ctr -n k8s.io images import "+kit+"/image.oci.tar")
}

func startKubelet(t *testing.T) {
	write(t, configDir+"/kubelet.yaml", `apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
featureGates: {KubeletInUserNamespace: true}
authentication: {x509: {clientCAFile: `+pki+`/ca.crt}}
clusterDNS: [`+nodeIP+`]
clusterDomain: cluster.local
cgroupsPerQOS: false
enforceNodeAllocatable: []
oomScoreAdj: 0
maxOpenFiles: 4096
failSwapOn: false
localStorageCapacityIsolation: false
imageGCHighThresholdPercent: 100
evictionHard: {nodefs.available: 0%, imagefs.available: 0%}
`)
	start(t, "kubelet --config "+configDir+"/kubelet.yaml --kubeconfig "+configDir+"/kubelet.conf --node-ip "+nodeIP)
	start(t, `kube-proxy --kubeconfig `+adminConfig+` --proxy-mode nftables --cluster-cidr `+podCIDR+` --oom-score-adj 0
		--conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0`)
	retry(t, "", "kubectl wait --for condition=Ready node/"+nodeName)
}

// startDNS starts CoreDNS, with the TTLs that kubeadm would configure.
func startDNS(t *testing.T) (stop func()) {
	write(t, "/etc/Corefile", `. {
	bind `+nodeIP+`
	errors
	kubernetes cluster.local {
		kubeconfig `+adminConfig+` `+run(t, "kubectl config current-context")+`
		ttl 30
	}
	cache 30
}
`)
	return start(t, "coredns -conf /etc/Corefile")
}

// createVolumes creates local PersistentVolumes in place of a storage driver. It creates spare ones, because Kubernetes does not reuse a
// volume whose claim was deleted.
func createVolumes(t *testing.T) {
	objects := `apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true
`
	for i := range 12 {
		check(t, os.MkdirAll(fmt.Sprintf("/volumes/%d/lost+found", i), 0o755))
		objects += fmt.Sprintf(`---
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume-%d}
spec:
  capacity: {storage: 100Gi}
  accessModes: [ReadWriteOnce]
  storageClassName: local
  local: {path: /volumes/%[1]d}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}
`, i)
	}
	pipe(t, objects, "kubectl create -f -")
}

// pauseArchive builds the Kubernetes "pause" image, whose process keeps a pod's namespaces alive, in the format of `docker save`. The
// image's program is this test binary.
func pauseArchive(t *testing.T) string {
	program, err := os.ReadFile(asTest)
	check(t, err)
	layer := tarOf(t, map[string]string{asPause[1:]: string(program)})
	return tarOf(t, map[string]string{
		"layer.tar": layer,
		"config.json": fmt.Sprintf(`{"os": "linux", "architecture": %q, "config": {"Entrypoint": [%q]},
			"rootfs": {"type": "layers", "diff_ids": ["sha256:%x"]}}`, runtime.GOARCH, asPause, sha256.Sum256([]byte(layer))),
		"manifest.json": `[{"Config": "config.json", "RepoTags": ["` + pauseImage + `"], "Layers": ["layer.tar"]}]`,
	})
}

func tarOf(t *testing.T, files map[string]string) string {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for name, content := range files {
		check(t, w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(content))}))
		_, err := w.Write([]byte(content))
		check(t, err)
	}
	check(t, w.Close())
	return archive.String()
}
