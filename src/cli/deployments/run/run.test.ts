/** Tests that compare each flag of `muster run` with the equivalent manifest. */
import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { runAgainst, type CliResult } from "../../testing/cli-harness.ts";

let node: MemoryNode;
let directory: string;

beforeAll(async () => {
  node = await createMemoryNode({ images: ["app", "nginx", "site"] });
  ({ directory } = node);
});
afterAll(() => node.close());

function muster(
  args: readonly string[],
  { input = "", socket = node.socketPath }: { readonly input?: string; readonly socket?: string } = {},
): Promise<CliResult> {
  return runAgainst(socket, args, input);
}

test("run has a flag for every field of a single container", async () => {
  const conf = join(directory, "app.conf");
  await Bun.write(conf, "listen 8080\n");
  await Bun.write(join(directory, "vars"), "# two\nA=1\n\n  B=x=y\r\nFROM_CALLER\nNOT_SET_ANYWHERE\n");
  process.env["FROM_CALLER"] = "theirs";
  const flags =
    "-v data:/data -v /srv/www:/www:ro --tmpfs /run:16Mi -u 1000:app -w /srv --entrypoint /bin/web --hostname web.local " +
    "-l team=shop --cap-add net_admin --cap-drop ALL --read-only --allow-new-privileges --device /dev/fuse:rwm --device /dev/sdb:/dev/disk:r --runtime crun " +
    "--pull always --stop-signal int --stop-timeout 1m --cpu 2 --cpu-reservation 250m --memory 1Gi --memory-reservation 256Mi --pids 64 --disk 1Gi --shm-size 256Mi --ulimit nofile=1024:2048 --ulimit core=-1 --sysctl net.core.somaxconn=1024 --add-host db:192.0.2.7 --add-host up:host-gateway --dns 192.0.2.53 --dns 2001:db8::53 --dns-search Example.com --dns-option ndots:2 --pid host --restart never --name web";
  const ran = await muster([
    "run",
    ...flags.split(" "),
    "--file",
    `${conf}:/etc/app.conf:600`,
    "-e",
    "A=2",
    "--env-file",
    join(directory, "vars"),
    "app",
    "--",
    "x",
  ]);
  delete process.env["FROM_CALLER"];
  expect(ran).toEqual({
    code: 0,
    out: "default/web: accepted, 1 replica\n",
    errors: "note: default/web: one node: no loss is tolerated\n",
  });
  const manifest = `
    name: web
    labels: {team: shop}
    image: app
    pull: always
    entrypoint: [/bin/web]
    command: [x]
    env: {A: 2, B: x=y, FROM_CALLER: theirs}
    workingDir: /srv
    user: 1000:app
    resources: {cpu: 2, cpuReservation: 250m, memory: 1Gi, memoryReservation: 256Mi, pids: 64, disk: 1Gi}
    mounts: [data:/data, "/srv/www:/www:ro", "tmpfs:/run:16Mi"]
    files: [{path: /etc/app.conf, content: "listen 8080\\n", mode: 0600}]
    capabilities: {add: [NET_ADMIN], drop: [ALL]}
    readOnlyRoot: true
    allowNewPrivileges: true
    devices: [/dev/sdb:/dev/disk:r, /dev/fuse]
    stopSignal: SIGINT
    stopTimeout: 60
    runtime: crun
    hostname: web.local
    sharedMemory: 256Mi
    sysctls: [net.core.somaxconn=1024]
    ulimits: {core: unlimited, nofile: 1024:2048}
    extraHosts: [up:host-gateway, "DB:192.0.2.7"]
    dns: {servers: [192.0.2.53, "2001:DB8:0::53"], search: [example.com.], options: ["ndots:2"]}
    pid: host
    restart: never`;
  const plan = await muster(["plan", "-f", "-"], { input: manifest });
  expect(plan).toEqual({
    code: 0,
    out: "default/web: unchanged\nplan: 0 to create, 0 to change, 1 unchanged; nothing was done\n",
    errors: "",
  });
});

test("--privileged sets privileged in the manifest", async () => {
  const { out } = await muster(["run", "app", "--privileged", "--manifest"]);
  expect(out).toBe("name: app\nimage: app\nprivileged: true\n");
});

test("--runtime process declares a host process", async () => {
  const { out } = await muster(["run", "--runtime", "process", "--manifest", "none", "/bin/true"]);
  expect(out).toBe("name: none\nimage: none\ncommand: [/bin/true]\nruntime: process\n");
});

test("run accepts duplicate names and a fourth DNS server, which a manifest rejects", async () => {
  const servers = ["192.0.2.1", "192.0.2.2", "192.0.2.3", "192.0.2.4"];
  const twice = "-l a=1 -l a=2 --ulimit core=1 --ulimit core=2 --after db=ready --after db=ended";
  const { out } = await node.muster(`run ${twice} --dns ${servers.join(" --dns ")} --manifest --json app`);
  expect(JSON.parse(out)).toMatchObject({
    labels: { a: "2" },
    ulimits: { core: "2:2" },
    after: { db: "ended" },
    dns: { servers },
  });
});

test("a port on both 0.0.0.0 and [::] is one public port, from flags and from a manifest", async () => {
  const { out } = await node.muster("run -p 0.0.0.0:7001:80 -p [::]:7001:80 --manifest --json app");
  expect(JSON.parse(out).ports).toEqual(["0.0.0.0:7001:80/tcp"]);
  const manifest = '{ name: app, image: app, ports: ["0.0.0.0:7001:80", "[::]:7001:80"] }';
  expect(await node.muster("plan -f -", manifest)).toMatchObject({
    errors: expect.not.stringContaining("duplicate"),
  });
});

test("--network host and --ipc host are written to the manifest", async () => {
  const { out } = await muster([
    "run",
    "app",
    "-p",
    "80",
    "--network",
    "host",
    "--ipc",
    "host",
    "--manifest",
  ]);
  expect(out).toBe("name: app\nimage: app\nports: [80/tcp]\nnetwork: host\nipc: host\n");
});

test("--manifest prints the manifest without contacting an agent", async () => {
  const words = ["run", "nginx:1.27", "-p", "8080:80", "-r", "2", "--manifest", "-n", "shop", "--", "serve"];
  expect(await muster(words, { socket: join(directory, "none") })).toEqual({
    code: 0,
    out: 'name: nginx\nnamespace: shop\nreplicas: 2\nimage: nginx:1.27\ncommand: [serve]\nports: ["8080:80/tcp"]\n',
    errors: "",
  });
});

test("a byte order mark is kept by --file and removed by --env-file", async () => {
  const file = join(directory, "marked");
  await Bun.write(file, "\ufeffA=1\n");
  const flags = ["--file", `${file}:/etc/marked`, "--env-file", file, "--manifest", "--json"];
  expect(JSON.parse((await muster(["run", ...flags, "app"])).out)).toMatchObject({
    env: { A: "1" },
    files: [{ content: "\ufeffA=1\n" }],
  });
});

test("the error for an invalid variable omits its value", async () => {
  const { code, errors } = await muster(["run", "app", "-e", "DB PASS=hunter2 it's\n"]);
  expect([code, errors]).toEqual([2, expect.stringContaining("argument 'DB PASS=...' is invalid")]);
  expect(errors).not.toContain("hunter2");
});

test("conflicting flags and unreadable files are rejected before the agent is contacted", async () => {
  const declaring = spyOn(node.agent.deployments, "declare");
  await Bun.write(join(directory, "binary"), new Uint8Array([0xfe, 0xed]));
  for (const [flags, error] of [
    ["-v a:/x -v b:/x", "mounts[1]: has the same target as mounts[0]"],
    ["-p 80 -p 80", "ports[1]: is a duplicate of"],
    [`--file ${directory}/none:/etc/x`, "cannot read"],
    [`--env-file ${directory}/app.conf`, "app.conf:1 is neither NAME=value nor a variable name"],
    [`--file ${directory}:/etc/x`, "is a directory"],
    [`--env-file ${directory}/binary`, "is not UTF-8 text"],
    ["-v ./here:/x", "relative source path"],
    [
      "--env-file /dev/null --runtime process",
      "image: the process runtime does not use an image: set image to none",
    ],
    ["--after app=ready", "--after app: a deployment cannot wait for itself"],
    ["--constraint runs=app", "--constraint requires a node that already runs this deployment"],
    [`-e A=${"x".repeat(40_000)}`, "--env: the value of A is longer than 32768 characters"],
    ["--stop-timeout 169h", "longer than a week"],
    ["--shm-size 64m", "m means thousandths, write 64Mi"],
    ["--shm-size 0", "is less than 4Ki"],
    ["--ulimit nofile", "is not of the form NAME=SOFT[:HARD]"],
    ["--ulimit nofiles=1", "did you mean nofile?"],
    ["--ulimit nofile=2:1", "has a soft limit above the hard one"],
    ["--sysctl vm.swappiness=1", "the whole host, not to one replica"],
    ["--device ttyUSB0", "is not of the form SOURCE[:TARGET][:ACCESS]"],
    ["--device /dev/a:/b", "has a target that is not below /dev"],
    ["--device /dev/a --user-namespace", "devices: cannot be combined with userNamespace"],
    ["--privileged --cap-drop ALL", "capabilities: cannot be combined with privileged"],
    ["--add-host db", "is not of the form NAME:ADDRESS"],
    ["--add-host db:here", "such as 192.0.2.7 or 2001:db8::7, or host-gateway"],
    ["--add-host db:::1 -v a:/etc/hosts", "replaces /etc/hosts"],
  ]) {
    const { code, errors } = await muster(["run", ...(flags ?? "").split(" "), "app"]);
    expect([flags, code]).toEqual([flags, 2]);
    expect(errors).toContain(error ?? "");
  }
  expect(declaring).not.toHaveBeenCalled();
});

test("inspect shows the reservation, and the limits if they differ", async () => {
  await muster(["run", "--name", "some", "--cpu", "500m", "nginx"]);
  const same = (await muster(["inspect", "some"])).out;
  expect(same).toMatch(/^reserved: +cpu 500m, memory 0$/m);
  expect(same).not.toContain("limits");
  await muster(["run", "--name", "other", "--memory", "1Gi", "--memory-reservation", "64Mi", "nginx"]);
  const { out } = await muster(["inspect", "other"]);
  expect(out).toMatch(/^reserved: +cpu 0, memory 64Mi$/m);
  expect(out).toMatch(/^limits: +cpu none, memory 1Gi$/m);
  const refused = await muster(["run", "--memory", "64Mi", "--memory-reservation", "1Gi", "nginx"]);
  expect(refused.errors).toContain("reserves more memory (1Gi) than its limit (64Mi)");
});

test("inspect shows warm starts and the kernel of a unikernel", async () => {
  await muster(["run", "--name", "clone", "--runtime", "vm", "--warm", "-p", "80", "-r", "0", "nginx"]);
  expect((await muster(["inspect", "clone"])).out).toMatch(/^warm: +true$/m);
  const flags = ["--runtime", "vm", "--vm-boot", "/site", "-r", "0"];
  expect(await muster(["run", "--name", "kernel", ...flags, "site"])).toMatchObject({ code: 0 });
  expect((await muster(["inspect", "kernel"])).out).toMatch(/^boot: +\/site$/m);
});

test("placement flags accept Docker's syntax and the short form", async () => {
  const flags =
    "--constraint node.labels.disk==ssd --constraint runs!=db --prefer zone=a --tolerate gpu --per-node 2";
  const { out } = await node.muster(`run nginx -n shop ${flags} --manifest`);
  expect(out).toContain(
    'place:\n  "on": [disk=ssd, runs!=shop/db]\n  prefer: [zone=a]\n  tolerate: [gpu]\n  perNode: 2\n',
  );
  expect((await node.muster("run nginx --everywhere --manifest")).out).toContain(
    "place:\n  everywhere: true\n",
  );
  expect((await node.muster("run nginx --everywhere --replicas 2")).errors).toContain("--replicas");
  const refused = await node.muster("run nginx --constraint node.role==manager");
  expect(refused).toMatchObject({
    code: 2,
    errors: expect.stringContaining("must compare node.labels.NAME"),
  });
});

test("--guarantee exclusive is declared, and inspect shows it", async () => {
  expect((await node.muster("run nginx --guarantee exclusive --manifest")).out).toContain(
    "guarantee: exclusive\n",
  );
  expect((await node.muster("run nginx --guarantee available --manifest")).out).not.toContain("guarantee");
  await node.muster("run nginx --name single --guarantee exclusive");
  expect((await node.muster("inspect single")).out).toMatch(/^guarantee: +exclusive$/m);
  expect((await node.muster("run nginx --guarantee twice")).errors).toContain("exclusive");
});

test("a deployment that fits no machine is rejected with the reason, and nothing changes", async () => {
  const { code, errors } = await node.muster("run nginx --name nowhere --constraint disk=ssd");
  expect(code).toBe(1);
  expect(errors).toContain("without disk=ssd");
  expect(errors).toContain("muster node label");
  expect((await node.muster("inspect nowhere")).code).toBe(1);
});
