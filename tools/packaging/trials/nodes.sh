# shellcheck shell=bash disable=SC2154
# A Kubernetes cluster in the namespaces of common.sh: the control plane, CoreDNS, and three nodes in three zones. Each node has a network
# namespace with containerd, the kubelet and kube-proxy.
control=10.200.0.1
export KUBECONFIG=$folder/kubeconfig

daemon() { "${@:2}" &>>"$folder/$1.log" & }

start_control_plane() {
    ip link add lan type bridge
    ip address add $control/24 dev lan
    ip link set lan up
    openssl req -x509 -newkey rsa:2048 -nodes -days 1 -subj /CN=trial -addext "subjectAltName=IP:$control,IP:10.96.0.1" \
        -keyout "$folder/key" -out "$folder/certificate" 2>"$folder/openssl.log"
    local token
    token=$(openssl rand -hex 16)
    echo "$token,admin,admin,system:masters" >"$folder/tokens"
    {
        kubectl config set-cluster trial --server https://$control:6443 --certificate-authority "$folder/certificate"
        kubectl config set-credentials admin --token "$token"
        kubectl config set-context trial --cluster trial --user admin
        kubectl config use-context trial
    } >/dev/null
    daemon etcd etcd --data-dir /run/etcd
    daemon apiserver kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $control --service-cluster-ip-range 10.96.0.0/24 \
        --tls-cert-file "$folder/certificate" --tls-private-key-file "$folder/key" --token-auth-file "$folder/tokens" --authorization-mode RBAC \
        --service-account-issuer trial --service-account-key-file "$folder/key" --service-account-signing-key-file "$folder/key" \
        --kubelet-preferred-address-types InternalIP
    await kubectl get --raw /readyz
    daemon controller kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 --root-ca-file "$folder/certificate"
    daemon scheduler kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
    printf '.:53 {\nbind %s\nkubernetes cluster.local {\nkubeconfig %s trial\n}\n}\n' $control "$KUBECONFIG" >"$folder/Corefile"
    daemon coredns coredns -conf "$folder/Corefile"
}

# The image that holds a pod's namespaces. No registry can be reached, so it is made here.
make_pause_image() {
    local buildah=(buildah --root "$folder/storage" --runroot /run/storage) container
    container=$("${buildah[@]}" from scratch)
    echo 'int pause(void); int main(void) { pause(); }' | cc -static -x c -o "$folder/pause" -
    "${buildah[@]}" add --quiet "$container" "$folder/pause" /pause
    "${buildah[@]}" config --entrypoint '["/pause"]' "$container"
    "${buildah[@]}" commit --quiet "$container" "oci-archive:$folder/pause.tar:localhost/pause:1"
}

configure_node() {
    mkdir -p "$1/cni"
    cat >"$1/containerd.toml" <<CONF
version = 2
root = "$1/containerd"
state = "/run/node-$2"
grpc.address = "/run/node-$2.sock"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
cni = { bin_dir = "/usr/lib/cni", conf_dir = "$1/cni" }
CONF
    cat >"$1/cni/pods.conflist" <<CONF
{"cniVersion": "1.0.0", "name": "pods-$2", "plugins": [{"type": "ptp", "ipam":
    {"type": "host-local", "subnet": "10.244.$2.0/24", "routes": [{"dst": "0.0.0.0/0"}], "dataDir": "$1/addresses"}}]}
CONF
    cat >"$1/kubelet.yaml" <<CONF
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/node-$2.sock
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [$control]
clusterDomain: cluster.local
resolvConf: ""
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
oomScoreAdj: 0
imageGCHighThresholdPercent: 100
evictionHard: {}
localStorageCapacityIsolation: false
podLogsDir: $1/pods
volumePluginDir: $1/plugins
CONF
}

start_node() {
    local node=node-$1 home=$folder/node-$1 address=10.200.0.1$1
    configure_node "$home" "$1"
    ip netns add "$node"
    ip link add "$node" type veth peer name eth0 netns "$node"
    ip link set "$node" master lan up
    ip route add "10.244.$1.0/24" via "$address"
    local inside=(nsenter "--net=/run/netns/$node")
    "${inside[@]}" sh -ec "ip link set lo up; ip address add $address/24 dev eth0; ip link set eth0 up; ip route add default via $control
        sysctl -qw net.ipv4.ip_forward=1"
    daemon "$node-containerd" "${inside[@]}" containerd --config "$home/containerd.toml"
    for image in "$folder/pause.tar" "$release"/*.oci.tar; do
        await ctr --address "/run/$node.sock" --namespace k8s.io images import "$image"
    done
    # The kubelet writes to fixed paths below /var, and would change these settings of the machine's kernel.
    daemon "$node-kubelet" "${inside[@]}" unshare --mount --propagation unchanged sh -ec "
        mount --make-slave /proc; for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1; do
            echo \${setting#*=} >$home/\${setting#*=}; mount --bind $home/\${setting#*=} /proc/sys/\${setting%=*}; done
        mount --make-slave /var/lib/kubelet; mount -t tmpfs tmpfs /var/lib/kubelet
        exec kubelet --config $home/kubelet.yaml --kubeconfig $KUBECONFIG --root-dir $home/kubelet --cert-dir $home/pki \
            --hostname-override $node --node-ip $address --node-labels topology.kubernetes.io/zone=zone-$1"
    await kubectl get node "$node"
    daemon "$node-proxy" "${inside[@]}" kube-proxy --kubeconfig "$KUBECONFIG" --hostname-override "$node" --proxy-mode iptables \
        --conntrack-max-per-core 0 --oom-score-adj 0 --iptables-localhost-nodeports=false
}

# Adds an empty local volume to a node.
add_volume() {
    local path
    path=$(mktemp -d "$folder/$1/volume-XXXXXX")
    chmod 755 "$path"
    kubectl create --filename - <<YAML
apiVersion: v1
kind: PersistentVolume
metadata: {generateName: $1-}
spec:
  storageClassName: local
  capacity: {storage: 100Gi}
  accessModes: [ReadWriteOnce]
  local: {path: $path}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [$1]}]}]}}
YAML
}

start_kubernetes() {
    mkdir -p /var/lib/kubelet
    mount -t tmpfs tmpfs /var/lib/kubelet
    mount -t tmpfs tmpfs /var/log
    start_control_plane
    make_pause_image
    kubectl create --filename - <<YAML
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
YAML
    for number in 1 2 3; do
        start_node $number
        add_volume node-$number
    done
    await kubectl wait node --all --for condition=Ready
}
