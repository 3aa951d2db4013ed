/** Tests that the commands present a shared replicated volume as a volume, and never as a deployment. */
import { afterEach, expect, test } from "bun:test";
import { uncheckedImages } from "../../../test/unchecked-images.ts";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { notYet, waitFor } from "../../../test/wait-for.ts";
import { userAt } from "../../../test/callers.ts";
import { defined } from "../../model/assert.ts";
import { metricsText } from "../../server/http/metrics-text.ts";

let node: MemoryNode;
afterEach(() => node.close());

async function output(words: string, input?: string): Promise<string> {
  const { out, errors } = await node.muster(words, input);
  const text = `${out}${errors}`.replace(/ +/g, " ");
  if (!words.includes("--json")) expect(text).not.toContain("volume--");
  return text;
}

async function until(words: string, pattern: RegExp): Promise<string> {
  await waitFor(`${pattern}`, async () => {
    const seen = (await node.muster(words)).out.replace(/ +/g, " ");
    return pattern.test(seen) || notYet(seen);
  });
  return output(words);
}

const volume = (name: string): string => `{volume: ${name}, copies: 2, storage: 64Mi}`;
const user = (name: string, ...volumes: readonly string[]): string =>
  `{name: ${name}, image: web, mounts: [${volumes.map((one) => `{volume: ${one}, target: /${one}, shared: true}`).join()}]}`;
const shop = [volume("uploads"), user("web", "uploads"), user("worker", "uploads")];

/** The primary is on n2. With more than two machines, n1 gets no copy. */
async function start(nodes: number, manifests = shop): Promise<void> {
  node = await createMemoryNode({ nodes });
  if (nodes > 2) await node.muster("node taint n1 voter");
  const others = ["n1", "n3", "n4"].slice(0, nodes - 1);
  for (const name of others) await node.muster(`node cordon ${name}`);
  expect(await node.muster("apply -f - --wait", manifests.join("\n---\n"))).toMatchObject({ code: 0 });
  for (const name of others) await node.muster(`node uncordon ${name}`);
  await until("ps --volumes", /STATUS\n(.* n2\+n\d .*ok\n)+$/);
}

test("listings show the volume with its users, and count only the users", async () => {
  await start(3);
  expect(await output("ps")).toContain("default uploads 64Mi web,worker n2+n3 ok");
  expect(JSON.parse((await node.muster("ps --json")).out)).toMatchObject([
    { name: "web", volumes: [{ volume: "uploads", users: ["web", "worker"], troubles: [] }] },
    { name: "worker" },
  ]);
  expect(await output("inspect uploads")).toContain("used by: web, worker");
  expect(await output("inspect uploads --manifest")).toContain("volume: uploads");
  expect(await output("inspect web --manifest")).toContain("shared");
  expect(await output("inspect web")).toContain("volume: uploads (replicated): ok");
  expect(await output("volume ls")).toMatch(/\(shared\) uploads n2 .* primary: current; used by web, worker/);
  expect(await output("events")).toContain("volume default/uploads");
  expect(await output("events uploads --timeline")).not.toMatch(/\breplica\b/);
  expect(await output("top")).toMatch(/NET OUT\n(default (web|worker)\/0 .*\n){2}$/);
  await output("namespace quota default --replicas 2");
  expect(JSON.parse(await output("namespace ls --json"))).toMatchObject([
    { deployments: 2, replicatedVolumes: 1, use: { replicas: 2 } },
  ]);
  expect(await node.muster("apply -f -", volume("more"))).toMatchObject({ code: 0 });
  for (const name of ["uploads", "web", "default/volume:uploads"])
    expect(await output(`volume verify ${name}`)).toBe("volume default/uploads: the copies are equal\n");
});

test("metrics report the volume's health, but no replica or container of it", async () => {
  await start(3);
  const all = await Promise.all(
    [1, 2, 3].map(async (at) =>
      metricsText(await defined(node.world.node(at).agent, "an agent").fleet.metrics()),
    ),
  );
  const text = all.join("");
  expect(text).toContain('muster_deployment_well{namespace="default",deployment="volume:uploads"} 1');
  expect(text).toMatch(/muster_volume_current_copies.*"volume:uploads".* 2/);
  expect(text).not.toMatch(/volume--|(_replicas|muster_container_).*volume:uploads/);
});

test("a volume in use cannot be interrupted or removed", async () => {
  await start(3);
  for (const command of ["stop", "delete", "rollout undo", "volume rm"])
    expect(await output(`${command} volume:uploads`)).toContain("it is used by web, worker");
  expect(await output("scale volume:uploads 2")).toContain("cannot be scaled");
  expect(await output("restart volume:uploads/0")).toContain("has no replica to restart");
  expect(await output("delete uploads")).toContain("uploads is a volume");
  expect(await node.muster("restart volume:uploads --wait")).toMatchObject({ code: 0 });
  expect(await node.muster("stop --all --wait")).toMatchObject({ code: 0 });
  expect(await output("volume rm uploads")).toContain("used by web (stopped), worker (stopped)");
  expect(await output("ps")).toContain("n2+n3 ok");
});

test.each([[["delete web --yes", "delete worker --yes"]], [["delete --all --yes --wait"]]])(
  "after %p, volume rm removes both copies from a machine that has neither",
  async (commands) => {
    await start(3);
    for (const command of commands) expect(await output(command)).not.toContain("muster:");
    expect(await output("volume rm uploads")).toMatch(/^default\/uploads: removed\n.*every copy.* n2 and n3/);
    expect(await output("volume ls")).not.toContain("uploads");
    expect(await output("ps")).not.toContain("uploads");
    expect(await node.muster("apply -f - --wait", shop.join("\n---\n"))).toMatchObject({ code: 0 });
  },
);

test("with a copy's machine down, volume rm succeeds only after the command that it suggests", async () => {
  await start(3, [volume("uploads")]);
  node.world.powerOff(node.world.node(3));
  await until("ps", /outdated,down.* one current copy: n3 is down \(primary on n2\)/);
  await until("nodes", /dead/);
  const [, advice = ""] = /first run muster (.*)/.exec(await output("volume rm uploads")) ?? [];
  expect(await output(advice)).toContain("the volume loses no data");
  expect(await output("volume rm uploads")).toContain("default/uploads: removed");
});

test("a move of any volume or user returns when the whole group runs on the target", async () => {
  await start(3, [volume("a"), volume("b"), user("web", "a", "b"), user("worker", "b")]);
  for (const [name, to] of [
    ["a", "n3"],
    ["b", "n2"],
    ["worker", "n3"],
  ]) {
    expect(await output(`volume move ${name}`)).toContain(`to ${to}; web and worker down for`);
    expect(await output("ps")).toMatch(new RegExp(`(1/1 \\S+ ${to} .*){2}( ${to}\\+.*){2}`, "s"));
  }
  expect(await output("events web --timeline")).toMatch(/Z 1 replica moved from n2 to n3 with the volume/);
  expect(await output("volume move web --to n3")).toContain("already on n3");
  expect(await output("volume verify web")).toContain("default/volume:a, default/volume:b");
});

test.each([3, 4])("a drain among %d machines returns after the users have left", async (nodes) => {
  await start(nodes);
  expect(await output("node drain n2")).not.toMatch(/muster:|web\/0/);
  expect(await output("promises")).not.toMatch(/^n2 .*running|uploads 0 starting/m);
});

test("a one-off run of a user mounts the volume", async () => {
  await start(3, [...shop, user("task", "uploads").replace("image: web", "image: job, replicas: 0")]);
  expect(await node.muster("run --from task")).toMatchObject({ code: 0 });
  expect(await output("volume ls")).toMatch(/STATUS\n(.*: current.*\n){2}$/);
});

test("on two machines, the suggested commands recover a user and its volume", async () => {
  await start(2, shop.slice(0, 2));
  node.world.powerOff(node.world.node(2));
  await until("nodes", /dead/);
  await until("ps", /uploads.*no leader/);
  const [, first = ""] = /no leader either; run muster (.*)/.exec(await output("recover web")) ?? [];
  await until("inspect web", /next: muster inspect default\/volume:uploads/);
  const refusal = await output(first);
  expect(refusal).toStartWith("muster: volume default/uploads is exclusive");
  const [, second = ""] = /muster (recover .* --may-run-twice)/.exec(refusal) ?? [];
  expect(await output(`${second} --wait`)).toContain("the volume continues from the copy on n1");
  await until("ps", /web 1\/1 \S+ n1/);
});

test.each([
  ["viewer", 1],
  ["editor", 0],
] as const)("for the role %s, changes of a volume exit with %d", async (role, code) => {
  await start(3, [...shop, volume("unused")]);
  const bob = userAt(node, { name: "bob", role });
  try {
    expect((await bob.muster("ps")).out).toMatch(/uploads +64Mi +web,worker/);
    for (const command of ["verify uploads", "move uploads", "rm unused"])
      expect(await bob.muster(`volume ${command}`)).toMatchObject({ code });
    await node.muster(
      "apply -f - --wait",
      user("admin", "uploads").replace("image:", "privileged: true, image:"),
    );
    expect(await bob.muster("volume move uploads")).toMatchObject({ code: 1 });
  } finally {
    await bob.close();
  }
});

test("volume rm refuses a volume that an unfinished update has yet to leave", async () => {
  using _unchecked = uncheckedImages();
  await start(3, shop.slice(0, 2));
  await output("rollout pause web");
  await output("apply -f -", "{name: web, image: absent}");
  expect(await output("volume rm uploads")).toContain("web still uses it");
});

test("volume rm --copy and --old remove nothing else", async () => {
  await start(3, [volume("uploads")]);
  expect(await output("volume rm uploads --copy")).toContain("default/volume:uploads --copy --node n2, or");
  expect(await output("volume rm uploads --old")).toContain("this node has no old copy");
  expect(await output("ps")).toContain("n2+n3 ok");
});

test("volume rm --old removes the plain data that a conversion has left, and the copy in use stays", async () => {
  node = await createMemoryNode();
  await output("apply -f - --wait", user("web", "uploads"));
  await output("apply -f - --wait", shop.slice(0, 2).join("\n---\n"));
  await until("volume ls --old", /\(shared\) uploads/);
  expect(await output("volume rm uploads --old")).toContain("default/uploads: old copy removed");
  expect(await output("volume rm uploads --copy")).toContain("copy of volume default/uploads is in use\n");
});

test("differing copies are a problem of the volume until a suggested command keeps one", async () => {
  await start(3, [volume("db"), user("db", "db")]);
  for (const { name, disks } of node.world.nodes)
    for (const { image } of disks.copies.values()) {
      image.write("db/payroll", name);
      image.flush();
    }
  const [, keep = ""] =
    /run muster (volume verify \S+ --keep n2)/.exec(await output("volume verify db")) ?? [];
  for (const command of ["ps", "inspect db", "inspect volume:db"])
    expect(await output(command)).toContain("the copies on n2 and n3 differ");
  expect(await output(keep)).toContain("volume default/db: the copy on n2 is kept");
  await until("ps", /n2\+n3 ok/);
});
