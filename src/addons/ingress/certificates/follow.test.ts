import { expect, test } from "bun:test";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";
import { MusterClient } from "../../../client/muster-client.ts";
import { followCertificates } from "./follow.ts";
import { certificateStatus, dayMs, nothingServed, pairFor } from "./served.ts";
import { keyOf } from "./stored.ts";

test("the controller serves stored certificates, and prefers an uploaded wildcard to an ACME certificate", async () => {
  const node = await createMemoryNode();
  const client = new MusterClient(node.socketPath);
  const self = { namespace: "muster", name: "entrance" };
  const stop = new AbortController();
  let served = nothingServed;
  const following = followCertificates(
    { client, self, values: {}, signal: stop.signal },
    (next) => (served = next),
  );
  const host = "shop.example.org";
  const until = async (pem: string | undefined): Promise<void> => {
    await waitFor(`${host} has its certificate`, () => pairFor(served, host)?.pem === pem);
  };
  const put = (kind: "own" | "ordered", name: string) =>
    client.stores.put(
      self,
      keyOf(kind, name),
      JSON.stringify({
        host: name,
        pem: kind,
        notBeforeMs: 0,
        notAfterMs: 30 * dayMs,
        renewAtMs: 0,
        authority: "a",
      }),
    );
  try {
    await client.stores.put(self, keyOf("account"), "no JSON");
    await put("ordered", host);
    await until("ordered");
    await put("own", "*.example.org");
    await until("own");
    expect([...served.pairs.keys()]).toEqual(["*.example.org"]);
    expect(certificateStatus(served, host, 0)).toEqual({
      host,
      served: { isOwn: true, notBeforeMs: 0, notAfterMs: 30 * dayMs },
    });
    expect(certificateStatus(served, host, 20 * dayMs).obstacle?.next).toContain(
      "certificate '*.example.org' < FILE",
    );
    expect(certificateStatus(served, "a.b.example.org", 0).served).toBeUndefined();
    await client.stores.remove(self, keyOf("own", "*.example.org"));
    await until("ordered");
  } finally {
    stop.abort();
    await following;
    await node.close();
  }
});

test("without quorum a new controller still loads the certificates, and suggests the recovery command", async () => {
  const node = await createMemoryNode({ nodes: 3 });
  const client = new MusterClient(node.socketPath);
  const self = { namespace: "muster", name: "entrance" };
  const own = { host: "shop.example.org", pem: "own", notBeforeMs: 0, notAfterMs: 1 };
  const stop = new AbortController();
  let served = nothingServed;
  try {
    await client.stores.put(self, keyOf("own", own.host), JSON.stringify(own), { secret: true });
    // The second write tells every member that the first one is committed.
    await client.stores.put(self, "other", "1");
    await waitFor(
      "the store has three voters",
      async () => (await client.stores.list())[0]?.voters.length === 3,
    );
    for (const other of node.world.nodes.slice(1)) node.world.powerOff(other);
    await followCertificates({ client, self, values: {}, signal: stop.signal }, (next) => {
      served = next;
      if (next.fault !== undefined) stop.abort();
    });
    expect(pairFor(served, own.host)?.pem).toBe("own");
    expect(served.fault?.next).toEndWith("muster recover --lost-are-off");
  } finally {
    await node.close();
  }
});
