/** Own configs, scratch mounts, bare volumes and `expand` with real containers. The long run adds faults and runtimes. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { isLong } from "../rounds.ts";
import { vmGuest } from "../vm-guest.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { buildModule } from "../wasm/programs.ts";
import { missingTools } from "./binary.ts";
import { startDaemon } from "./daemons.ts";
import { Fleet } from "./fleet.ts";
import { addressOf } from "./ingress-lab.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

describe.skipIf(missing.length > 0)("scratch mounts, own configs and expand", () => {
  let fleet: Fleet;
  beforeAll(async () => {
    fleet = await (isLong
      ? Fleet.up("scratch", 3, { flags: ["--vm-dir", await vmGuest()] })
      : Fleet.shared("scratch"));
  });
  afterAll(async () => fleet?.down());

  const idle = "trap 'exit 0' TERM; sleep 9999 & wait";
  const shell = (script: string) => ({ image: fleet.image, command: ["sh", "-c", script] });
  const inside = (name: string, script: string) => fleet.text("n1", "exec", name, "--", "sh", "-c", script);
  const work = { scratch: "work", target: "/disk" };
  const keystore = Buffer.alloc(400_000, "\xfe\xed\0", "latin1");
  const keys = Array.from({ length: 120 }, (_, index) => `key${index}`);

  async function apply(manifest: object, flags = ["--wait", "--timeout", "4m"]): Promise<string> {
    const text = JSON.stringify({ place: { on: ["node=n2"] }, ...manifest });
    const { code, out, errors } = await fleet.withInput("n1", text, "apply", "-f", "-", ...flags);
    expect(code, errors).toBe(0);
    return out;
  }

  const untilOutput = (text: string, ...words: readonly string[]) =>
    waitFor(`${words[0]} prints ${text}`, async () => {
      const { out, errors } = await fleet.on("n1", ...words);
      return out.includes(text) ? out : notYet(out + errors);
    });

  async function remove(name: string): Promise<void> {
    await fleet.text("n1", "delete", name, "--yes");
    const root = join(fleet.dataDirectory("n2"), "scratch");
    await waitFor(
      "the scratch directories are removed",
      async () => !existsSync(root) || !readdirSync(root).some((id) => id.startsWith(`${name}-`)),
    );
  }

  function manifestOf(name: string, conf: string, runtime?: string): object {
    const mounts = [work, { scratch: "ram", target: "/ram", memory: true, size: "1Mi" }, "tmpfs:/conf"];
    const files = [
      { path: "/conf/a/b/conf", from: "conf", reload: "none", mode: "0400" },
      { path: "/disk/keys/store", from: "store", reload: "none" },
      { path: "/conf/run", from: "script", mode: "0755" },
      { path: "/disk/run", from: "script", mode: "0755" },
    ];
    const common = { user: "1001:1001", readOnlyRoot: true, expand: true, mounts, files };
    const prepare =
      "cat /conf/a/b/conf >/disk/copy && for d in disk ram; do busybox cp /conf/run /$d/tool; done";
    return {
      name,
      runtime,
      configs: {
        conf: { content: conf },
        line: { content: "line\n" },
        empty: { content: "", secret: true },
        password: { content: "hunter2", secret: true },
        script: { content: "#!/bin/sh\necho ran\n", secret: true },
        store: { content: keystore.toString("base64"), binary: true, secret: true },
        ...Object.fromEntries(keys.map((key) => [key, { content: key }])),
      },
      initContainers: [{ name: "init", ...common, ...shell(prepare) }],
      ...common,
      ...shell(`echo '$(PASSWORD)' >/disk/argument; ${idle}`),
      env: {
        LINE: { from: "line" },
        EMPTY: { from: "empty" },
        PASSWORD: { from: "password" },
        URL: "$(PASSWORD)@$(MUSTER_HOSTNAME)/$(MUSTER_REPLICA)/$(MUSTER_NODE)/$$/$(constructor)",
        ADDRESS: "$(MUSTER_ADDRESS)",
        NODE_ADDRESS: "$(MUSTER_NODE_ADDRESS)",
      },
      probes: {
        readiness: {
          exec: ["busybox", "grep", "-x", "$(PASSWORD)", "/disk/argument"],
          period: "20s",
          timeout: "20s",
        },
      },
      files: [...files, ...keys.map((key) => ({ path: `/conf/${key}`, from: key, reload: "none" }))],
      mounts: [
        ...mounts,
        { ...work, target: "/copy", subpath: "copy", readOnly: true },
        { ...work, target: "/part", subpath: "new/part" },
        { volume: "data", target: "/data", bare: true, perReplica: true, subpath: "a/b" },
      ],
    };
  }

  test.each(isLong ? ["runc", "crun", "runsc", "docker", "containerd", "vm"] : ["runc"])(
    "a non-root replica with a read-only root gets its files, directories and values on %s",
    async (runtime) => {
      if (runtime === "docker") await startDaemon(fleet, "n2", "docker");
      const name = `all-${runtime}`;
      await apply(manifestOf(name, "first\n", runtime));
      const checks = {
        "cat /conf/a/b/conf /copy /conf/key119; echo": "first\nfirst\nkey119",
        "/conf/run; /disk/run; /disk/tool; /ram/tool": "ran\nran\nran\nran",
        "busybox stat -c %a /disk /ram /part /data": "777\n777\n777\n777",
        "busybox sha256sum </disk/keys/store": `${Bun.SHA256.hash(keystore, "hex")}  -`,
        'echo "[$LINE][${EMPTY-unset}] $URL"': `[line\n][] hunter2@${name}-0/0/n2/$/$(constructor)`,
        'busybox grep -c "^$ADDRESS $HOSTNAME" /etc/hosts; echo $NODE_ADDRESS': `1\n${addressOf("n2")}`,
        "busybox head -c 2000000 /dev/zero >/ram/big 2>/dev/null || echo full": "full",
      };
      expect(await inside(name, `exec 2>&1; ${Object.keys(checks).join("; ")}`)).toBe(
        `${Object.values(checks).join("\n")}\n`,
      );
      await apply(manifestOf(name, "the second\n", runtime));
      await untilOutput("the second\nfirst\n", "exec", name, "--", "cat", "/conf/a/b/conf", "/copy");
      await remove(name);
    },
  );

  describe.if(isLong)("in the long run", () => {
    test("a WebAssembly job reads an own config in a scratch mount, chosen by its index", async () => {
      const path = join(fleet.directory, "words.wasm");
      await Bun.write(path, buildModule(join(import.meta.dir, "../../examples/wasm/words.c")));
      await fleet.text("n2", "image", "load", path, "--name", "words:1");
      await apply({
        name: "words",
        image: "words:1",
        runtime: "wasm",
        job: { completions: 2 },
        expand: true,
        command: ["/disk/$(MUSTER_REPLICA)"],
        configs: { text: { content: "a b\n" } },
        mounts: [work],
        files: [0, 1].map((index) => ({ path: `/disk/${index}`, from: "text" })),
      });
      await untilOutput("/disk/1: 1 lines, 2 words", "logs", "words");
    });

    test("a process gets expanded arguments", async () => {
      await apply({
        name: "plain",
        runtime: "process",
        ...shell(`echo '$(A) on $(MUSTER_NODE)'; ${idle}`),
        image: "none",
        expand: true,
        configs: { a: { content: "value" } },
        env: { A: { from: "a" } },
      });
      await untilOutput("value on n2", "logs", "plain");
    });

    test("a one-off run inherits own configs, and a secret of the same name changes nothing", async () => {
      await apply(manifestOf("source", "first\n"));
      await fleet.withInput("n1", "other", "secret", "set", "password");
      expect(await apply(manifestOf("source", "first\n"))).toContain("unchanged");
      const exported = await fleet.text("n1", "inspect", "source", "--manifest");
      expect(exported).not.toContain("hunter2");
      expect((await fleet.withInput("n1", exported, "apply", "-f", "-")).out).toContain("unchanged");
      expect(await fleet.text("n1", "run", "--from", "source", "--", "sh", "-c", "echo $$ $URL")).toStartWith(
        "1 hunter2@",
      );
      await remove("source");
    });

    test("a failed probe does not show the secret in its command", async () => {
      await apply(
        {
          name: "probed",
          ...shell(idle),
          expand: true,
          configs: { a: { content: "hunter2", secret: true } },
          env: { A: { from: "a" } },
          probes: { liveness: { exec: ["cat", "$(A)"], period: "1s", failureThreshold: 1 } },
        },
        [],
      );
      expect(await untilOutput("exited with 1", "inspect", "probed", "--json")).not.toContain("hunter2");
      await remove("probed");
    });

    test("a subpath at a symlink is refused", async () => {
      await apply(
        {
          name: "linked",
          ...shell(idle),
          mounts: [{ ...work, subpath: "link" }],
          initContainers: [{ name: "init", ...shell("busybox ln -s .. /disk/link"), mounts: [work] }],
        },
        [],
      );
      await untilOutput("link is a link", "inspect", "linked");
      await remove("linked");
    });

    test.each([
      ["size", { mounts: [{ ...work, size: "8Mi" }] }],
      ["disk", { mounts: [work], resources: { disk: "8Mi" } }],
    ])("a replica whose scratch files exceed its %s limit is replaced", async (name, fields) => {
      await apply({ name, ...shell(idle), ...fields });
      await fleet.on("n1", "exec", name, "--", "sh", "-c", "busybox head -c 9000000 /dev/zero >/disk/big");
      await untilOutput("with its scratch files", "events", name);
      await untilOutput("/disk/*", "exec", name, "--", "sh", "-c", "echo /disk/*");
      await remove(name);
    });

    test.each([
      ["shared", { shared: true }, {}],
      ["replicated", {}, { copies: 2, storage: "128Mi", place: {} }],
    ])("a bare %s volume gets nothing from the image", async (name, mount, fields) => {
      const mounts = [{ volume: name, target: "/etc", bare: true, ...mount }];
      await apply({ name, ...shell(idle), user: "1001", mounts, ...fields });
      expect(await inside(name, "cd /etc; echo >new; echo *; busybox stat -c %a .")).toBe(
        "hostname hosts new resolv.conf\n777\n",
      );
      await remove(name);
    });

    test("scratch files survive restarts of the agent and the container, and init containers refill memory after a power loss", async () => {
      await apply(manifestOf("kept", "first\n"));
      await inside("kept", "echo disk >/disk/mark; echo memory >/ram/mark");
      await fleet.lab("kill-agent", "n2");
      await fleet.lab("start-agent", "n2");
      await fleet.untilAllAlive();
      await apply(manifestOf("kept", "second\n"));
      await inside("kept", "echo >/disk/argument");
      await fleet.on("n1", "exec", "kept", "--", "sh", "-c", "kill 1");
      await untilOutput(
        "hunter2\ndisk\nmemory\nsecond\n",
        "exec",
        "kept",
        "--",
        "cat",
        "/disk/argument",
        "/disk/mark",
        "/ram/mark",
        "/conf/a/b/conf",
      );
      await fleet.lab("kill", "n2");
      await fleet.lab("start", "n2");
      await untilOutput("[/ram/tool]", "exec", "kept", "--", "sh", "-c", 'echo "[$(echo /ram/*)]"');
      await remove("kept");
    });
  });
});
