import { afterAll, expect, test } from "bun:test";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { claimsOfSpec } from "../../model/ingress/claims.ts";
import { MusterClient } from "../../client/muster-client.ts";

const node = await createMemoryNode({ images: ["one", "two"] });
afterAll(() => node.close());
node.world.registry.exposedPorts.set("one", ["8080/tcp", "53/udp"]).set("two", ["443/tcp", "80/tcp"]);

const apply = (name: string, service: object) =>
  node.muster(
    "apply -n shop -f -",
    JSON.stringify({
      services: { [name]: { scale: 0, ...service } },
      "x-muster-entrypoint-middlewares": "none",
    }),
  );
const router = ["traefik.http.routers.a.rule=Host(`a.test`)"];

async function sitesOf(name: string) {
  const { spec } = await new MusterClient(node.socketPath).inspect({ namespace: "shop", name });
  return claimsOfSpec(spec).map(({ site }) => site);
}

test("a host gets the only TCP port of the image, and keeps it while the registry is down", async () => {
  const service = { image: "one", "x-hosts": ["a.test"], labels: { "a[0].@b": "c" } };
  expect(await apply("a", service)).toMatchObject({ code: 0 });
  expect(await sitesOf("a")).toMatchObject([{ kind: "web", port: 8080 }]);
  node.world.registry.isReachable = false;
  const [again, other] = [await apply("a", service), await apply("b", service)];
  node.world.registry.isReachable = true;
  expect(again.out).toContain("unchanged");
  expect(other).toMatchObject({
    code: 1,
    errors: expect.stringContaining("the image's ports cannot be read"),
  });
  expect((await node.muster("run one -n shop --name c --site c.test")).code).toBe(0);
  expect(await sitesOf("c")).toMatchObject([{ port: 8080 }]);
});

test.each([
  ["two", "exposes the ports 80, 443"],
  ["web", "exposes no TCP port"],
])("a host without a port is refused with the image %s", async (image, cause) => {
  expect(await apply("d", { image, "x-hosts": ["d.test"] })).toMatchObject({
    code: 1,
    errors: expect.stringContaining(cause),
  });
  expect((await node.muster("inspect shop/d")).code).toBe(1);
});

test("a Traefik router gets the image's lowest port, and is closed if the image exposes none", async () => {
  expect((await apply("e", { image: "two", labels: router })).errors).toContain("the lowest");
  expect(await sitesOf("e")).toMatchObject([{ port: 80 }]);
  expect(await apply("f", { image: "web", labels: router })).toMatchObject({
    code: 0,
    errors: expect.stringContaining("a.test is not routed"),
  });
  expect(await sitesOf("f")).toMatchObject([{ kind: "closed" }]);
});
