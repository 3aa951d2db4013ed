"""A proxy that follows its routes, with a built-in client. A route's `takesMs` is how long the proxy takes to apply a change."""
import http.client, json, os, queue, random, socket, threading, time

targets, lock, lines = [], threading.Lock(), queue.Queue()


def ask(path, body):
    agent = http.client.HTTPConnection("muster")
    agent.sock = socket.socket(socket.AF_UNIX)
    agent.sock.connect(os.environ["MUSTER_SOCKET"])
    agent.request("POST", path, json.dumps(body), {"content-type": "application/json"})
    return agent.getresponse()


def say(text):
    os.write(1, f"{text}\n".encode())


def take():
    while True:
        line = lines.get()
        time.sleep(line["is"]["settings"]["takesMs"] / 1000)
        with lock:
            targets[:] = [one[family] for one in line["is"]["replicas"] for family in ("ipv4", "ipv6")]
        ask("/v1/watch/took", {"n": line["n"]}).read()


def serve(listener):
    while True:
        with listener.accept()[0] as client, lock:
            try:
                with socket.create_connection((random.choice(targets), 8080), 10) as replica:
                    client.sendall(replica.recv(64))
            except (OSError, IndexError) as error:
                say(f"cause: {error}")


def load():
    while not targets:
        time.sleep(0.01)
    while True:
        with socket.create_connection(("127.0.0.1", 8000)) as proxy:
            answer = proxy.recv(64).decode()
        say(f"answer {answer}" if answer else "failed")
        time.sleep(0.01)


for work, given in ((take, ()), (serve, (socket.create_server(("127.0.0.1", 8000)),)), (load, ())):
    threading.Thread(target=work, args=given, daemon=True).start()

ready, left = set(), {}
for line in map(json.loads, ask("/v1/watch", {"kinds": ["route"]})):
    if "is" not in line:
        continue
    now, draining = ({one["instance"] for one in line["is"][key]} for key in ("replicas", "draining"))
    left.update({instance: time.monotonic() for instance in ready - now})
    for instance in set(left) - draining:
        say(f"drained {round((time.monotonic() - left.pop(instance)) * 1000)}")
    ready = now
    lines.put(line)
