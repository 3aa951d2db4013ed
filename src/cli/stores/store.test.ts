import { afterAll, expect, test } from "bun:test";
import { join } from "node:path";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { valueBytesMax } from "../../model/storage/store.ts";
import { MusterClient } from "../../client/muster-client.ts";

const node = await createMemoryNode();
const { muster } = node;
const client = new MusterClient(node.socketPath);
const { stores } = client;
afterAll(() => node.close());

test("values can be set, compared, listed and removed while a deployment has the store's name", async () => {
  await muster("run web --name web --wait");
  expect((await muster("store set web colour blue --if-absent")).out).toBe("default/web/colour: version 1\n");
  expect((await muster("store set web colour blue")).out).toContain("version 1, unchanged");
  expect((await muster("store set web colour red --if-version 7")).errors).toContain("has version 1");
  expect((await muster("store set web pass hunter2 --secret")).code).toBe(2);
  expect((await muster("store set web pass --secret --file -", "hunter2\r\n")).code).toBe(0);
  expect((await muster("store get web pass")).out).toBe("hunter2\r\n");
  expect((await muster("store ls")).out).toMatch(/default +web +2 +13 B +n1 +ok/);
  expect((await muster("store ls -n shop")).out).not.toContain("web");
  expect((await muster("store ls web --prefix p")).out).toMatch(/SECRET\npass +2 +9 B +yes\n$/);
  expect((await muster("ps -A")).out).not.toContain("store");
  expect((await muster("store rm web colour --if-version 1")).out).toContain("removed");
  expect((await muster("store get web colour")).code).toBe(1);
  expect((await muster("store get web ..")).errors).toContain("is not a key");
  expect((await muster("store recover web --lost-are-off")).errors).toContain("there is nothing to recover");
  expect((await muster("store delete web")).code).toBe(2);
  expect((await muster("store delete web --yes")).out).toBe("default/web: deleted\n");
  expect((await muster("ps")).out).toContain("web");
});

test("binary values from empty to the size limit round-trip in a store with the longest name", async () => {
  const store = { namespace: "n".repeat(63), name: "s".repeat(63) };
  for (const length of [0, 256, valueBytesMax])
    for (const secret of [false, true]) {
      const bytes = Uint8Array.from({ length }, (_, at) => 255 - at);
      await stores.put(store, "a:b@c=d+e", bytes, { secret });
      expect(await stores.get(store, "a:b@c=d+e")).toMatchObject({ bytes, secret });
    }
  const large = new Uint8Array(valueBytesMax + 1);
  await expect(stores.put(store, "large", large)).rejects.toThrow("larger than 128 KiB");
  const path = join(node.directory, "large");
  await Bun.write(path, large);
  expect((await muster(`store set s large --file ${path}`)).errors).toContain("larger than 128 KiB");
});

test("a watch reports names and versions, and resumes with the changes, even after the store is deleted", async () => {
  const store = { namespace: "watched", name: "web" };
  const read = async (value: Record<string, string>, then?: () => Promise<unknown>) => {
    const abort = new AbortController();
    const lines: object[] = [];
    let isSynced = false;
    for await (const line of client.watch(
      { kinds: ["value"], namespace: "watched", have: { value } },
      abort.signal,
    )) {
      if ("value" in line) lines.push(line);
      if ("synced" in line) await then?.();
      if (isSynced ? "value" in line : "synced" in line && then === undefined) break;
      isSynced ||= "synced" in line;
    }
    abort.abort();
    return lines;
  };
  await stores.put(store, "a", "one", { secret: true });
  expect(await read({}, () => stores.put(store, "b", "two!"))).toEqual([
    { value: "watched/web/a", version: "1", is: { bytes: 3, secret: true } },
    { value: "watched/web/b", version: "2", is: { bytes: 4, secret: false } },
  ]);
  const have = { "watched/web/a": "1", "watched/web/b": "2" };
  expect(await read(have)).toEqual([]);
  await stores.remove(store, "a");
  expect(await read(have)).toEqual([{ value: "watched/web/a", gone: true }]);
  await stores.delete(store);
  expect(await read({ "watched/web/b": "2" })).toEqual([{ value: "watched/web/b", gone: true }]);
});
