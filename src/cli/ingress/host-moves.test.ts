import { afterAll, expect, spyOn, test } from "bun:test";
import { uncheckedImages } from "../../../test/unchecked-images.ts";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { claimsOfSpec } from "../../model/ingress/claims.ts";
import { ingressProgram } from "../../model/ingress/site.ts";
import { ingressKey } from "../../model/ingress/status.ts";
import { OwnersStore } from "../../client/ingress/owners-store.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { apply } from "../../applying/apply.ts";
import { asApplication } from "../../applying/declared.ts";
import { readDeclarations } from "../../applying/files.ts";

const { signal } = new AbortController();
const node = await createMemoryNode();
afterAll(() => node.close());
await node.muster("run web -n muster --name entrance");
const store = new OwnersStore(new MusterClient(node.socketPath).stores, ingressKey);

const web = (name: string, hosts: readonly string[], more: object = {}): string => {
  const [namespace, own] = name.split("/");
  return JSON.stringify({ namespace, name: own, image: "web", ports: [80], hosts, ...more });
};

/** Applies the manifests with pruning, and returns the writes in order. */
async function applied(...manifests: readonly string[]) {
  const client = new MusterClient(node.socketPath);
  const log: string[] = [];
  const [declare, remove] = [client.declare.bind(client), client.delete.bind(client)];
  spyOn(client, "declare").mockImplementation((spec, options) => {
    const hosts = claimsOfSpec(spec).map(({ site }) => site.host);
    const shown = spec.programs?.[ingressProgram] === undefined ? "closed" : `[${hosts.join()}]`;
    log.push(`${spec.name} ${shown}${spec.replicas === 0 ? " stopped" : ""}`);
    return declare(spec, options);
  });
  spyOn(client, "delete").mockImplementation((key) => (log.push(`${key.name} deleted`), remove(key)));
  const open = () => new Blob([manifests.join("\n---\n")]).stream();
  const declared = asApplication(await readDeclarations([{ file: "pasted", open }], { signal }), "app");
  return { log, ...(await apply(client, declared, { prune: true })) };
}

async function running(...manifests: readonly string[]): Promise<void> {
  const ran = await node.muster("apply -f - --wait --application app", manifests.join("\n---\n"));
  expect(ran).toMatchObject({ code: 0 });
}

test.concurrent("a deployment keeps a host name and its replicas until the new owner runs", async () => {
  await running(web("a/blue", ["a.test"]));
  const { log, writes, refusals } = await applied(
    web("a/blue", [], { replicas: 0 }),
    web("a/green", ["a.test"]),
  );
  expect(log).toEqual(["blue [a.test]", "green [a.test]", "blue []", "blue closed stopped"]);
  expect(refusals).toEqual([]);
  expect(writes).toMatchObject([
    { key: { name: "blue" }, response: { changed: true, desired: 0 }, notes: [] },
    { key: { name: "green" }, notes: [] },
  ]);
});

test.concurrent("two deployments can swap their host names", async () => {
  await running(web("b/blue", ["b1.test"]), web("b/green", ["b2.test"]));
  const { log } = await applied(web("b/blue", ["b2.test"]), web("b/green", ["b1.test"]));
  expect(log.slice(0, 4)).toEqual([
    "blue [b2.test,b1.test]",
    "green [b1.test,b2.test]",
    "blue [b2.test]",
    "green [b1.test]",
  ]);
});

test.concurrent("a renamed deployment hands over its host name before it is pruned", async () => {
  await running(web("c/old", ["c.test"]));
  expect((await applied(web("c/new", ["c.test"]))).log).toEqual(["new [c.test]", "old []", "old deleted"]);
});

test.concurrent("a host name stays with its deployment if the new owner cannot start", async () => {
  using _unchecked = uncheckedImages();
  await running(web("d/blue", ["d.test"]));
  const { log, refusals } = await applied(web("d/blue", []), web("d/green", ["d.test"], { image: "typo" }));
  expect(log).toEqual(["blue [d.test]", "green [d.test]"]);
  expect(refusals).toMatchObject([
    { message: "cannot move d.test from the deployment d/blue to d/green, because d/green cannot start" },
  ]);
});

test.concurrent("an operator's apply moves a host name to another namespace immediately", async () => {
  await running(web("e/web", ["e.test"]));
  await store.update((owners) => new Map(owners).set("e.test", { namespace: "e", places: { "/": "e/web" } }));
  const { writes } = await applied(web("e/web", []), web("f/web", ["e.test"]));
  expect(writes).toMatchObject([{ notes: [] }, { notes: [] }]);
  await store.read();
  expect(store.owners?.get("e.test")?.namespace).toBe("f");
});

test.concurrent("dropping a host name that no other deployment takes needs no extra write", async () => {
  await running(web("g/web", ["g.test"]), web("g/api", ["g.test/api"]));
  expect((await applied(web("g/web", ["g.test"]), web("g/api", []))).log).toEqual([
    "web [g.test]",
    "api closed",
  ]);
});

test("plan, apply and run report that a claimed host name is not routed, until an operator releases it", async () => {
  const output = async (text: string, input?: string): Promise<string> => {
    const { out, errors } = await node.muster(text, input);
    return out + errors;
  };
  await running(web("h/web", ["h.test"]));
  await store.update((owners) => new Map(owners).set("h.test", { namespace: "h", places: { "/": "h/web" } }));
  expect(await output("plan -f -", web("i/web", ["h.test"]))).toContain(
    "h.test is not routed: the namespace h has claimed it first",
  );
  expect(await output("run web -n h --name second -p 80 --site h.test")).toContain(
    "h/web has claimed it first",
  );
  expect(await output("entrance release h.test")).toMatch(
    /h\/\w+ still declares h.test; nothing was released/,
  );

  await node.muster("delete --all -n h --yes --wait");
  const unnamedSinceMs = Date.now();
  await store.update((owners) =>
    new Map(owners).set("h.test", { namespace: "h", places: {}, unnamedSinceMs }),
  );
  expect(await output("apply -f -", web("i/web", ["h.test"]))).toContain(
    "an operator can free it now: muster ingress release h.test",
  );
  expect(await output("entrance release h.test other.test")).toContain(
    "no namespace owns the host name other.test",
  );
  expect(await output("entrance release H.test")).toBe("h.test: released from h\n");
  expect(await output("apply -f -", web("i/web", ["h.test"]))).not.toContain("not routed");
});
