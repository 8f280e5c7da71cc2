#!/usr/bin/env bash
# Goal: Kubernetes accepts the manifests of packaging/kubernetes, and creates their pods and claims in a namespace
# that enforces the "restricted" Pod Security Standard. No pod runs, because there is no kubelet.
# Method: etcd, kube-apiserver and kube-controller-manager run in private namespaces. They and kubectl must be in
# PATH; conda-forge has them in the packages etcd, kubernetes-server and kubernetes-client.
# Usage: tests/image/check_manifests.sh build/release/chronos
set -euo pipefail
if [[ -z ${CHRONOS_TEST_NAMESPACE:-} ]]; then
    for program in etcd kube-apiserver kube-controller-manager kubectl; do
        command -v "$program" >/dev/null || { echo "$program is not in PATH" >&2; exit 2; }
    done
    CHRONOS_TEST_NAMESPACE=yes exec unshare --map-root-user --net --pid --fork --kill-child "$0" "$@"
fi
chronos=$(realpath "$1")
manifests=$(realpath "$(dirname "$0")/../../packaging/kubernetes")
work=$(mktemp -d)
# The servers end with this script, which is the first process of the namespace.
trap '[[ $? -eq 0 ]] || tail -n 5 "$work"/*.log; rm -rf "$work"' EXIT
cd "$work"
export HOME=$work KUBECONFIG=$work/kubeconfig

wait_for() {
    local end=$((SECONDS + 180))

    until "$@" >wait.log 2>&1; do
        [[ $SECONDS -lt $end ]] || { echo "FAILED: timed out: $*"; exit 1; }
        sleep 1
    done
}

ip link set lo up
ip address add 10.0.0.1/32 dev lo
openssl genrsa -out accounts.key 2048 2>/dev/null
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" >tokens.csv
etcd --data-dir etcd >etcd.log 2>&1 &
kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir certs --advertise-address 10.0.0.1 \
    --token-auth-file tokens.csv --service-account-issuer test --service-account-key-file accounts.key \
    --service-account-signing-key-file accounts.key --service-cluster-ip-range 10.1.0.0/24 \
    --watch-cache=false >apiserver.log 2>&1 &
wait_for test -s certs/apiserver.crt
{
    kubectl config set-cluster test --server https://10.0.0.1:6443 --certificate-authority certs/apiserver.crt
    kubectl config set-credentials admin --token "$token"
    kubectl config set-context test --cluster test --user admin --namespace batch
    kubectl config use-context test
} >/dev/null
wait_for kubectl get --raw /readyz
kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
    --controllers statefulset,deployment,replicaset,serviceaccount,disruption >controllers.log 2>&1 &

kubectl version
kubectl create namespace batch
kubectl label namespace batch pod-security.kubernetes.io/{enforce,warn}=restricted
"$chronos" credentials ./credentials
kubectl create secret generic chronos-credentials --from-file=./credentials
kubectl apply --validate=strict --warnings-as-errors -k "$manifests"

has_pods() { [[ $(kubectl get pods --no-headers | wc -l) -eq 5 ]]; }
wait_for has_pods
kubectl get pods,pvc,pdb,services
got=$(kubectl get pods -l app.kubernetes.io/component=node \
    -o jsonpath='{range .items[*]}{.spec.hostname}.{.spec.subdomain} {end}')
[[ $got == "chronos-0.chronos-nodes chronos-1.chronos-nodes chronos-2.chronos-nodes " ]] ||
    { echo "FAILED: the pods have the DNS names $got"; exit 1; }
got=$(kubectl get pod chronos-0 -o jsonpath='{.spec.volumes[?(@.name=="credentials")].secret.defaultMode}')
[[ $got == $((0440)) ]] || { echo "FAILED: the Secret has the mode $got"; exit 1; }
echo "ok: the API server accepts the manifests and their pods"
