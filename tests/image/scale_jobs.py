#!/usr/bin/env tools/python
"""Scales a ScaledJob by KEDA's documented rule, because KEDA is not packaged. See test_kubelet.sh.

Usage: scale_jobs.py MANIFEST NAMESPACE. In each polling interval, it creates
min(maxReplicaCount, ceil(metric / targetValue)) Jobs, minus the unfinished ones. It takes the URL, the credentials, the
numbers and the pod template from the manifest, and keeps all finished Jobs, whose logs the test reads.
"""
import base64
import functools
import json
import math
import pathlib
import subprocess
import sys
import time
import urllib.parse
from typing import Any

import yaml

LABEL = "scaledjob.keda.sh/name"


def kubectl(*args: str, stdin: str = "") -> Any:
    return json.loads(subprocess.check_output(["kubectl", *args, "-o", "json"], input=stdin, text=True))


def read_metric(trigger: dict[str, str], secrets: dict[str, str]) -> float:
    """Requests the URL through the service's address, because this process does not use the cluster's DNS."""
    url = urllib.parse.urlsplit(trigger["url"])
    service, namespace, _ = str(url.hostname).split(".")
    address = kubectl("get", "service", service, "--namespace", namespace)["spec"]["clusterIP"]
    body = subprocess.check_output(
        ["curl", "--fail", "--silent", "--show-error", "--noproxy", "*", "--retry", "5", "--retry-all-errors",
         "--cacert", "/dev/stdin", "--oauth2-bearer", secrets["token"], "--resolve", f"{url.netloc}:{address}",
         trigger["url"]], input=secrets["ca"], text=True)
    return float(functools.reduce(lambda value, key: value[key], trigger["valueLocation"].split("."), json.loads(body)))


def is_finished(job: dict[str, Any]) -> bool:
    conditions = job["status"].get("conditions", [])
    return any(c["type"] in ("Complete", "Failed") and c["status"] == "True" for c in conditions)


def main(manifest: str, namespace: str) -> None:
    text = pathlib.Path(manifest).read_text(encoding="utf-8").replace(".default.svc", f".{namespace}.svc")
    authentication, scaled = yaml.safe_load_all(text)
    name, spec = scaled["metadata"]["name"], scaled["spec"]
    trigger, = spec["triggers"]
    assert (trigger["type"], trigger["metadata"]["authMode"]) == ("metrics-api", "bearer")
    assert trigger["authenticationRef"]["name"] == authentication["metadata"]["name"]
    assert spec["scalingStrategy"] == {"strategy": "default"} and "minReplicaCount" not in spec
    secrets = {ref["parameter"]: base64.b64decode(kubectl("get", "secret", ref["name"])["data"][ref["key"]]).decode()
               for ref in authentication["spec"]["secretTargetRef"]}
    job = {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"generateName": f"{name}-", "labels": {LABEL: name}},
           "spec": spec["jobTargetRef"]}
    while True:
        metric = read_metric(trigger["metadata"], secrets)
        wanted = min(spec["maxReplicaCount"], math.ceil(metric / float(trigger["metadata"]["targetValue"])))
        running = sum(not is_finished(j) for j in kubectl("get", "jobs", "-l", f"{LABEL}={name}")["items"])
        print(f"metric={metric:g} wanted={wanted} running={running}", flush=True)
        for _ in range(wanted - running):
            kubectl("create", "--validate=strict", "--warnings-as-errors", "-f", "-", stdin=json.dumps(job))
        time.sleep(spec["pollingInterval"])


if __name__ == "__main__":
    main(*sys.argv[1:])
