import { afterAll, expect, test } from "bun:test";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { hostItemsOf } from "../../model/ingress/claims.ts";
import { unverifiedFields } from "../../model/ingress/verifiers.ts";

const node = await createMemoryNode();
const client = new MusterClient(node.socketPath);
afterAll(() => node.close());

const labels = [
  "traefik.http.routers.web.rule=Host(`a.test`)",
  "traefik.http.routers.web.middlewares=sso",
  "traefik.http.middlewares.sso.forwardauth.address=http://sso",
];
const services = { web: { image: "web", scale: 0, expose: [80], labels }, sso: { image: "web", scale: 0 } };

test("a router with forwardauth gets auth", async () => {
  const project = { services, "x-muster-entrypoint-middlewares": "none" };
  expect((await node.muster("apply -n shop -f -", JSON.stringify(project))).code).toBe(0);
  const { spec } = await client.inspect({ namespace: "shop", name: "web" });
  expect(hostItemsOf(spec)).toMatchObject([{ auth: { service: "sso" } }]);
});

test("ps reports a host that is closed for lack of a verifier", async () => {
  const manifest = { name: "wiki", image: "web", hosts: [{ host: "b.test", port: 80, ...unverifiedFields }] };
  expect((await node.muster("apply -n docs -f - --wait", JSON.stringify(manifest))).code).toBe(0);
  expect((await node.muster("ps -n docs")).out).toContain("problem: requests to b.test get 503");
});
