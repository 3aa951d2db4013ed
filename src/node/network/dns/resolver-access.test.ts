import { expect, test } from "bun:test";
import { ResolverAccess, type ResolverAccessPorts } from "./resolver-access.ts";

type Target = ReturnType<ResolverAccessPorts["ownerOf"]>;

/** The node follows the target only after it has listed the target's namespace, unless the target is private. */
async function mayQuery(
  target: Target,
  resolver = "10.208.4.9",
  open: readonly string[] = [],
): Promise<boolean> {
  let isFollowed = target?.private === true || target?.allow !== undefined;
  const access = new ResolverAccess({
    clock: { now: () => 0 },
    networks: () => ["10.208.4.0/23", "fd12:3456::/32"],
    openNamespaces: () => open,
    ownerOf: (address) =>
      isFollowed && ["10.208.4.9", "fd12:3456:0:0:0:0:0:1"].includes(address) ? target : undefined,
    deploymentsOf: async (namespace) => (namespace === target?.namespace ? ["a".repeat(32)] : []),
    follow: async () => (isFollowed = true),
  });
  return (await access.reachable("shop/web", [resolver])).length > 0;
}

const own = { namespace: "shop", name: "dns" };
const foreign = { namespace: "blog", name: "dns" };

test("a resolver outside the fleet is queried, but an unknown fleet address is not", async () => {
  expect(await mayQuery(undefined, "192.0.2.53")).toBe(true);
  expect(await mayQuery(undefined)).toBe(false);
});

test("a resolver of the replica's namespace is queried, by either family, unless it is private", async () => {
  for (const resolver of ["10.208.4.9", "fd12:3456::1"]) {
    expect(await mayQuery(own, resolver)).toBe(true);
    expect(await mayQuery({ ...own, private: true }, resolver)).toBe(false);
  }
});

test("a resolver of another namespace is queried only with allow, or when both namespaces are open", async () => {
  expect(await mayQuery(foreign)).toBe(false);
  expect(await mayQuery({ ...foreign, allow: ["shop/api"] })).toBe(false);
  expect(await mayQuery({ ...foreign, private: true, allow: ["shop/*"] })).toBe(true);
  expect(await mayQuery(foreign, undefined, ["blog"])).toBe(false);
  expect(await mayQuery(foreign, undefined, ["blog", "shop"])).toBe(true);
  expect(await mayQuery({ ...foreign, private: true }, undefined, ["blog", "shop"])).toBe(false);
});
