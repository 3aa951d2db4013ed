/** The field `reach`, from the command line to the stored spec. */
import { afterAll, describe, expect, spyOn, test } from "bun:test";
import { join } from "node:path";
import { userAt } from "../../../test/callers.ts";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { round } from "../../addons/gitops/round.ts";
import { unconfirmedMachine } from "../../model/fleet/protocol.ts";
import { destinationsOf } from "../../model/network/destinations.ts";
import { rootCaller } from "../../model/permissions/caller.ts";
import { oneOffFrom } from "../../client/one-off/source-spec.ts";
import { mainContainer } from "../../model/deployment/template.ts";

const node = await createMemoryNode({ images: ["other"] });
const root = userAt(node, rootCaller);
const editor = userAt(node, { name: "ann", role: "editor", namespaces: ["default", "git"] });
afterAll(async () => {
  await Promise.all([root.close(), editor.close()]);
  await node.close();
});

async function succeeds(words: string, input?: string, user = root): Promise<string> {
  const { code, out, errors } = await user.muster(words, input);
  // A plan with changes exits with 5.
  expect(code, errors).toBeOneOf(words.startsWith("plan") ? [0, 5] : [0]);
  return out + errors;
}

const all = ["machines", "metadata"] as const;
const closed = "machines and cloud metadata are closed to the new version of";
const gateway = "extraHosts: [up:host-gateway]";
const secret = "files: [{path: /key, secret: true, content: word}]";
const manifest = (name: string, more = "", image = "web") => `{name: ${name}, image: ${image}, ${more}}`;
const apply = (text: string, user = root) => succeeds("apply --wait -f -", text, user);
const pod = (annotations: string, image = "web") =>
  `{apiVersion: apps/v1, kind: Deployment, metadata: {name: pod}, spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}, annotations: {${annotations}}}, spec: {containers: [{name: a, image: ${image}}]}}}}`;
const reachOf = async (name: string, namespace = "default") =>
  destinationsOf((await root.client.inspect({ namespace, name })).spec.template);

async function compose(namespace: string, services: string): Promise<string> {
  const path = join(node.directory, namespace, "compose.yaml");
  await Bun.write(path, `{name: ${namespace}, services: {${services}}}`);
  return path;
}

/** Runs `steps` while the agent and its clients see a machine with protocol 6. */
async function duringUpgrade(steps: () => Promise<unknown>): Promise<void> {
  const old = (await node.agent.fleet.nodes()).map((one) => ({ ...one, name: "old", protocol: 6 }));
  const spies = [
    spyOn(node.agent.fleet, "nodes").mockImplementation(() => old as never),
    spyOn(node.agent.discovery, "behind").mockImplementation((version) => (version > 6 ? ["old"] : [])),
  ];
  await steps().finally(() => spies.forEach((one) => one.mockRestore()));
}

describe("a new deployment", () => {
  test("reaches neither destination, and no output shows the empty list", async () => {
    expect(await apply(manifest("plain"))).not.toContain(closed);
    expect(await reachOf("plain")).toEqual([]);
    expect(await succeeds("inspect plain --manifest")).not.toContain("reach");
    expect(await succeeds("plan -f -", manifest("plain", "", "other"))).not.toContain("reach");
    expect(await apply(manifest("plain", "reach: []"))).toContain("unchanged");
  });

  test("has no empty list for a client of 0.5.0, which would include it in the hash", async () => {
    for (const path of ["deployments", "deployments/default/plain"]) {
      const text = await (await fetch(`http://muster/v1/${path}`, { unix: root.socketPath })).text();
      expect([text.includes('"template"'), text.includes('"reach"')]).toEqual([true, false]);
    }
  });

  test("is closed before the first census, and so is its next version after a machine is downgraded", async () => {
    const spy = spyOn(node.agent.discovery, "behind");
    spy.mockImplementation((version) => (version > 6 ? [unconfirmedMachine] : []));
    await apply(manifest("early")).finally(() => spy.mockRestore());
    expect(await reachOf("early")).toEqual([]);
    await duringUpgrade(() => apply(manifest("early", "", "other")));
    expect(await reachOf("early")).toEqual([]);
  });

  test.each(["hosts: [{host: a.example.org, port: 81}]", "aliases: [{name: house, ports: ['80:81']}]"])(
    "with host networking is refused if it does not list the port of %s",
    async (field) => {
      const text = (more: string) => manifest("home", `network: host, ${field}, ${more}`);
      for (const command of ["plan -f -", "apply -f -"])
        expect(await root.muster(command, text(""))).toMatchObject({
          code: 1,
          errors: expect.stringContaining("add 81/tcp to the container's ports"),
        });
      await succeeds("plan -f -", text("ports: [81]"));
    },
  );

  test("with host networking is refused by the API if an alias leads to an unlisted port", async () => {
    await apply(manifest("lodge", "network: host"));
    const { spec } = await root.client.inspect({ namespace: "default", name: "lodge" });
    const aliasMaps = [{ name: "house", ports: [{ port: 80, target: 81, protocol: "tcp" as const }] }];
    await expect(root.client.dryRun({ ...spec, aliasMaps })).rejects.toThrow("unlisted port 81/tcp");
    await expect(root.client.declare({ ...spec, aliasMaps }, { createOnly: false })).rejects.toThrow(
      "unlisted port 81/tcp",
    );
  });

  test("of the ingress reaches machines only if a parameter names a server", async () => {
    expect(await succeeds("add ingress --manifest")).not.toContain("reach");
    for (const one of ["authority=https://ca.example.org/acme", "dns-hook=http://dns.example.org"])
      expect(await succeeds(`add ingress ${one} --manifest`)).toContain("reach");
  });

  test("takes the field from a flag, a Compose key and a pod annotation", async () => {
    await succeeds("run --name flag --reach metadata --reach machines web");
    expect(await reachOf("flag")).toEqual(all);
    await succeeds(`apply -f ${await compose("key", "web: {image: web, x-muster-reach: [metadata]}")}`);
    expect(await reachOf("web", "key")).toEqual(["metadata"]);
    await succeeds("apply -n k -f -", pod('muster/reach: "machines, metadata"'));
    expect(await reachOf("pod", "k")).toEqual(all);
  });

  test.each([
    [manifest("odd", "reach: [machines], network: none"), "cannot be combined with network: none"],
    [manifest("odd", "reach: [machines], network: internal"), "cannot be combined with network: internal"],
    [pod("muster/reach: all"), "muster/reach"],
    [pod("").replace("name: pod", "name: pod, annotations: {muster/reach: machines}"), "pod template"],
    [
      pod("").replace("containers:", "hostAliases: [{ip: host-gateway, hostnames: [a]}], $&"),
      "must be an IP",
    ],
  ])("is refused as %s", async (text, reason) => {
    expect((await root.muster("apply -f -", text)).errors).toContain(reason);
  });

  test.each([
    ["reach: [metadata]", "--reach metadata", "the field reach"],
    [gateway, "--add-host up:host-gateway", "host-gateway"],
  ])("with %s is refused to an editor, who cannot enter it either", async (field, flag, reason) => {
    const text = manifest("open", field);
    for (const words of ["plan -f -", "apply -f -"])
      expect((await editor.muster(words, text)).errors).toContain(reason);
    expect((await editor.muster(`run --name open ${flag} web`)).errors).toContain(reason);
    await apply(text);
    expect((await editor.muster("exec open exit 0")).errors).toContain(reason);
    await succeeds("delete open --yes --wait");
  });
});

describe("a version from before the upgrade", () => {
  const old = manifest("old", `${gateway}, ${secret}`);

  test("cannot have the field, and an add-on is installed without it", () =>
    duringUpgrade(async () => {
      const { errors } = await root.muster("apply -f -", manifest("old", "reach: [machines]"));
      expect(errors).toContain("old runs an earlier release");
      await apply(manifest("old", "", "other"), editor);
      expect(await apply(old, editor)).not.toContain(closed);
      await succeeds("add nats server=nats://queue:4222 --no-wait");
      expect(await reachOf("nats", "muster")).toEqual(all);
    }));

  test("keeps both destinations while an editor applies, scales, restarts and copies it", async () => {
    expect(await apply(old, editor)).toContain("unchanged");
    expect(await apply(old.replace("{", "{replicas: 2, "), editor)).not.toContain(closed);
    await succeeds("scale old 1", undefined, editor);
    await succeeds("restart old --wait", undefined, editor);
    expect(await reachOf("old")).toEqual(all);
    for (const name of ["old", "plain"]) {
      const source = await editor.client.inspect({ namespace: "default", name });
      const { template, ...run } = oneOffFrom(source, mainContainer(source.spec.template));
      const { reach: _reach, ...omitted } = template;
      await editor.client.declare({ ...run, name: `${name}-run`, template: omitted }, { createOnly: true });
    }
    expect([await reachOf("old-run"), await reachOf("plain-run")]).toEqual([all, []]);
  });

  test("loses them with one note at its next change, and has them again after a return", async () => {
    const changed = manifest("old", secret);
    const note = `${closed} old; to keep them open, an operator adds \`reach: [machines, metadata]\``;
    expect((await editor.muster("plan -f -", manifest("old", gateway))).errors).toContain("host-gateway");
    expect(await succeeds("plan -f -", changed)).toContain(note);
    expect(await apply(changed, editor)).toContain(note);
    expect(await reachOf("old")).toEqual([]);
    expect(await apply(changed)).not.toContain(closed);
    await succeeds("rollout undo old --wait", undefined, editor);
    expect(await reachOf("old")).toEqual(all);
    expect(await apply(changed)).toContain(note);
    await apply(old, editor);
    expect(await reachOf("old")).toEqual(all);
  });

  test("of an add-on keeps machines when it is added again", async () => {
    await succeeds("add nats --no-wait");
    expect(await reachOf("nats", "muster")).toEqual(["machines"]);
  });

  test("of a Kubernetes workload is unchanged by the same objects, and its note names the annotation", async () => {
    await duringUpgrade(() => succeeds("apply -n before -f -", pod("")));
    expect(await succeeds("apply -n before -f -", pod(""))).toContain("unchanged");
    expect(await reachOf("pod", "before")).toEqual(all);
    expect(await succeeds("apply -n before -f -", pod("", "other"))).toContain("`muster/reach: machines,");
  });

  test("under GitOps has one note for all services, which stays in the commit's record", async () => {
    const self = { namespace: "git", name: "gitops" };
    const running = {
      client: editor.client,
      self,
      values: {},
      signal: new AbortController().signal,
      log() {},
    };
    const follow = async (id: string, image: string) => {
      await compose("git", `a: {image: ${image}}, b: {image: ${image}}`);
      const folder = join(node.directory, "git");
      const { notes } = await round(running, async () => ({ commit: id, subject: "change", folder }));
      return notes.filter((one) => one.startsWith(closed));
    };
    await duringUpgrade(() => follow("1", "web"));
    expect(await follow("2", "web")).toEqual([]);
    const notes = [
      `${closed} a, b; to keep them open, an operator adds \`x-muster-reach: [machines, metadata]\``,
    ];
    expect([await follow("3", "other"), await follow("3", "other")]).toEqual([notes, notes]);
    expect(await reachOf("a", "git")).toEqual([]);
  });

  test("with host-gateway stays in sync under GitOps, and its next change is refused like a bind mount", async () => {
    const self = { namespace: "git", name: "gitops" };
    const running = {
      client: editor.client,
      self,
      values: {},
      signal: new AbortController().signal,
      log() {},
    };
    const follow = async (id: string, fields: string) => {
      await compose("git", `c: {${fields}}`);
      const folder = join(node.directory, "git");
      return round(running, async () => ({ commit: id, subject: "change", folder }));
    };
    const host = 'extra_hosts: ["up:host-gateway"]';
    await duringUpgrade(() => follow("4", `image: web, ${host}`));
    expect((await follow("5", `image: web, ${host}`)).outcome).not.toBe("refused");
    for (const [id, field, reason] of [
      ["6", host, "a replica with host-gateway in its extra hosts"],
      ["7", 'volumes: ["/srv:/srv"]', "a container that mounts host paths"],
    ] as const)
      expect(await follow(id, `image: other, ${field}`)).toMatchObject({
        outcome: "refused",
        faults: [expect.stringContaining(`(${reason}), so only an operator may deploy`)],
      });
  });
});
