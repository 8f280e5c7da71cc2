#!/usr/bin/env bash
# Goal: the token of a Kubernetes service account logs in, as the manual describes.
# Method: a real kube-apiserver and a node run in private namespaces, which have only a loopback interface.
# Usage: test_kube_login.sh CHRONOS. It needs root and micromamba; see `make test-kubernetes`.
set -euo pipefail
# shellcheck source=tests/package/checks.sh
. "$(dirname "$0")/../package/checks.sh"
need_root
tools=$("$(dirname "$0")/kubernetes.sh")
[[ $$ -eq 1 ]] || exec timeout --foreground --kill-after 10 600 \
    unshare --mount --net --pid --fork --kill-child --mount-proc bash "$0" "$@"
program=$(realpath "$1")
PATH=$tools:$PATH
issuer=https://127.0.0.1:6443
ip link set lo up
mount -t tmpfs tmpfs /run
cd /run
export HOME=$PWD

kube() { kubectl --server $issuer --certificate-authority certs/apiserver.crt --token admin-token "$@"; }
log_in() { # ACCOUNT AUDIENCE
    kube create token "$1" --namespace ci --audience "$2" | "$program" login 127.0.0.1:7400 --timeout 3s --id-token-file -
}

openssl genrsa -out accounts.key 2048 2>/dev/null
echo admin-token,admin,admin,system:masters >tokens.csv
etcd --data-dir etcd >etcd.log 2>&1 &
kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir certs --advertise-address 127.0.0.1 \
    --endpoint-reconciler-type none --authorization-mode RBAC --token-auth-file tokens.csv \
    --service-account-issuer $issuer --service-account-key-file accounts.key \
    --service-account-signing-key-file accounts.key --service-cluster-ip-range 10.1.0.0/24 >apiserver.log 2>&1 &
within 300 kube get --raw /readyz
kube create namespace ci
for account in deploy other; do kube create serviceaccount $account --namespace ci; done

"$program" server --bootstrap --node.data_dir data --node.listen 127.0.0.1:7400 --worker.enabled=false \
    --oidc.ci_issuers $issuer --oidc.issuer_ca "$issuer=$PWD/certs/apiserver.crt" >node.log 2>&1 &
within 60 "$program" login-rule create deploy --role submitter --issuer $issuer --audience chronos \
    --claim sub=system:serviceaccount:ci:deploy
"$program" auth enable >/dev/null 2>&1

ok "the keys are not public by default" refuses "HTTP status 403" log_in deploy chronos
kube create clusterrolebinding discovery --clusterrole system:service-account-issuer-discovery --group system:unauthenticated
ok "the service account logs in" within 60 says "as ci:system:serviceaccount:ci:deploy" log_in deploy chronos
ok "another account is rejected" refuses "no login rule matches" log_in other chronos
ok "another audience is rejected" refuses "no login rule matches" log_in deploy vault
finish
