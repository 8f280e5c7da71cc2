#!/usr/bin/env python3
"""What examples/ has for Prometheus and Grafana is right.

Goal: the rules are accepted, each alert is raised when it must be and not when it must not, the
configuration is one, and Prometheus understands every question of the dashboard. Method: promtool
(packages.txt); the cases are in tests/prometheus/alerts_test.yml, and every alert must be in one
where it is raised. amtool routes the alerts of two cases with the example for Alertmanager.
Whether the series exist is seen by tests/system/api/test_metrics.py.
Usage: check_alerts.py [BUILD_DIR]   (the directory is not needed)
"""
import json
import os
import re
import subprocess
import sys
import tempfile

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
ALERTS = os.path.join(ROOT, "examples", "prometheus", "alerts.yml")
SCRAPE = os.path.join(ROOT, "examples", "prometheus", "scrape.yml")
ROUTES = os.path.join(ROOT, "examples", "prometheus", "alertmanager.yml")
CASES = os.path.join(ROOT, "tests", "prometheus", "alerts_test.yml")
DASHBOARD = os.path.join(ROOT, "examples", "grafana", "chronos.json")


def read(path):
    with open(path, encoding="utf-8") as f:
        return f.read()


def run_tool(problems, tool, *args):
    try:
        done = subprocess.run([tool, *args], capture_output=True, text=True, check=False)
    except FileNotFoundError:
        problems.append("%s is missing (tools/packages.sh)" % tool)
        return
    if done.returncode != 0:
        problems.append("%s %s:\n%s" % (tool, " ".join(args), done.stdout + done.stderr))


def promtool(problems, *args):
    run_tool(problems, "promtool", *args)


def check_cases(problems):
    """Every alert is raised in one of the cases."""
    names = re.findall(r"^ *- alert: (\w+)$", read(ALERTS), re.M)
    cases = read(CASES)
    for name in names:
        if not re.search(r"labels: .*alertname=\"%s\".*value: 1\b" % name, cases):
            problems.append("%s: no case in which %s is raised" % (os.path.relpath(CASES, ROOT), name))
    return len(names)


def check_routes(problems):
    """The alerts of a team reach that team, and only a critical problem of the cluster reaches the pager."""
    teams = {"billing": "billing-team", "billing.eu": "billing-team", "mail": "mail-team", "hooks": "platform-chat"}
    cases = re.findall(r"- name: (?:every problem of a team|problems of the platform).*?\n\n", read(CASES), re.S)
    alerts = re.findall(r"labels: '{(alertname=.*)}'", "".join(cases))
    if len(cases) != 2 or not alerts:
        problems.append("%s: the cases for the routes are missing" % os.path.relpath(CASES, ROOT))
    for alert in alerts:
        labels = dict(re.findall(r'(\w+)="(.*?)"', alert))
        expected = (teams[labels["queue"]] if "queue" in labels else
                    "platform-pager" if labels["severity"] == "critical" else "platform-chat")
        run_tool(problems, "amtool", "config", "routes", "test", "--config.file", ROUTES, "--verify.receivers",
                 expected, *map("=".join, labels.items()))
    return len(alerts)


def expressions(panels):
    for panel in panels:
        for target in panel.get("targets", ()):
            yield target["expr"]
        yield from expressions(panel.get("panels", ()))


def check_dashboard(problems, directory):
    """As rules of a file: so promtool reads them."""
    found = list(expressions(json.loads(read(DASHBOARD))["panels"]))
    path = os.path.join(directory, "dashboard.yml")
    rules = [{"record": "panel:%d" % i, "expr": e} for i, e in enumerate(found)]
    with open(path, "w", encoding="utf-8") as f:
        json.dump({"groups": [{"name": "dashboard", "rules": rules}]}, f)  # JSON is YAML
    promtool(problems, "check", "rules", path)
    return len(found)


def check_scrape(problems, directory):
    """The files that it names must exist for promtool."""
    text = read(SCRAPE)
    for name in re.findall(r"_file: (\S+)", text):
        own = os.path.join(directory, os.path.basename(name))
        with open(own, "w", encoding="ascii"):
            pass
        text = text.replace(name, own)
    path = os.path.join(directory, "scrape.yml")
    with open(path, "w", encoding="utf-8") as f:
        f.write(text.replace("- alerts.yml", "- " + ALERTS))
    promtool(problems, "check", "config", path)


def main():
    problems = []
    promtool(problems, "check", "rules", ALERTS)
    promtool(problems, "test", "rules", CASES)
    alerts = check_cases(problems)
    routes = check_routes(problems)
    with tempfile.TemporaryDirectory() as directory:
        asked = check_dashboard(problems, directory)
        check_scrape(problems, directory)
    for problem in problems:
        print(problem)
    print("%d alerts, %d routes, %d questions of the dashboard: %d problems" % (alerts, routes, asked, len(problems)))
    return 1 if problems or min(alerts, asked) == 0 else 0


if __name__ == "__main__":
    sys.exit(main())
