"""Logs when a deployment has too few running replicas, and how long the outage lasted."""
import http.client
import json
import os
import socket
import sys
import time


class Agent(http.client.HTTPConnection):
    def connect(self):
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout)
        self.sock.connect(os.environ["MUSTER_SOCKET"])


def ask(method, path, body=None):
    """Returns the response, or None if a GET finds nothing. A watch sends a heartbeat each second, so a 4 s timeout is safe."""
    agent = Agent("muster", timeout=4)
    agent.request(method, path, body, {"Connection": "close"})
    answer = agent.getresponse()
    if answer.status == 404 and method == "GET":
        return None
    if answer.status >= 400:
        raise OSError(json.load(answer)["problem"]["message"])
    return answer


def follow():
    own = json.load(ask("GET", "/v1/self"))["deployment"]
    value = f"/v1/stores/{own}/values/since"
    saved = ask("GET", value)
    since = json.load(saved) if saved else {}
    told = set()
    for line in map(json.loads, ask("GET", "/v1/watch?kinds=deployment")):
        before = dict(since)
        name, state = line.get("deployment"), line.get("is")
        if "synced" in line:
            # Drop deployments that were deleted while this program was not watching.
            since = {name: at for name, at in since.items() if name in told or name in line["unsure"]}
            print("watching", flush=True)
        elif name and name != own:
            told.add(name)
            if not state or state["status"] != "active" or "job" in state:
                since.pop(name, None)
            elif state["running"] < state["desired"] and name not in since:
                since[name] = time.time()
                print(f"{name} has {state['running']} of {state['desired']} replicas", flush=True)
            elif state["running"] >= state["desired"] and name in since:
                print(f"{name} recovered after {time.time() - since.pop(name):.0f} s", flush=True)
        if since != before:
            ask("PUT", value, json.dumps(since))


while True:
    try:
        follow()
    except (OSError, ValueError, http.client.HTTPException) as error:
        print(f"asking again: {error}", file=sys.stderr, flush=True)
    time.sleep(1)
