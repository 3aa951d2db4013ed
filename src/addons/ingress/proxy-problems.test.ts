import { expect, test } from "bun:test";
import { routeOf } from "../../../test/integration/real-haproxy.ts";
import type { BackendStatus } from "../../model/ingress/status.ts";
import { accessFaultOf } from "../../model/ingress/verifiers.ts";
import { backendFields, type SiteHealth } from "./backend-health.ts";
import { listeningOf } from "./listening.ts";
import { failingMs, ProxyProblems } from "./proxy-problems.ts";
import { claimsOf } from "./desired-state.ts";

function siteWith(...states: readonly BackendStatus["state"][]): SiteHealth[] {
  const { claims } = claimsOf("shop/web", routeOf(["shop.test/api"], 80, []), listeningOf({}));
  return claims.map((claim) => ({
    backend: {
      ...claim,
      key: "shop.test/api/",
      name: "b",
      poolGroup: "k",
      rules: [],
      isPlain: true,
      isOpen: true,
      servers: [],
      maySleep: false,
      clientsWait: false,
    },
    replicas: states.map((state, replica) => ({
      replica,
      node: "n1",
      address: `10.0.0.${replica}:80`,
      state,
      ...(state === "down" ? { reason: "connection refused" } : {}),
    })),
  }));
}

const working = { fault: undefined, hasRefused: () => false };
const unreachable = [
  {
    id: "backends:shop.test/api/",
    message: "HAProxy cannot reach any replica of shop/web for shop.test/api: connection refused",
    next: expect.stringContaining("port 80 on all addresses; muster ingress shop.test shows"),
  },
];

test("a site is reported as unreachable after all its replicas have been down for a while", () => {
  const problems = new ProxyProblems();
  expect(problems.update(siteWith("down", "unchecked"), working, 0)).toEqual([]);
  expect(problems.update(siteWith("down", "down"), working, failingMs)).toEqual([]);
  expect(problems.update(siteWith("down", "down"), working, 2 * failingMs)).toEqual(unreachable);
});

test("a passing check clears the problem, but a reload does not", () => {
  const problems = new ProxyProblems();
  problems.update(siteWith("down", "down"), working, 0);
  problems.update(siteWith("down", "down"), working, failingMs);
  expect(problems.update(siteWith("unchecked", "unchecked"), working, failingMs + 1)).toEqual(unreachable);
  expect(problems.update(siteWith("down", "up"), working, failingMs + 2)).toEqual([]);
  expect(problems.update(siteWith("down", "down"), working, failingMs + 3)).toEqual([]);
});

test("a site without ready replicas is not reported as an ingress problem", () => {
  const problems = new ProxyProblems();
  problems.update(siteWith("down"), working, 0);
  expect(problems.update(siteWith(), working, failingMs)).toEqual([]);
});

test("a rejected configuration or site is reported as a problem", () => {
  const driver = { fault: { kind: "reload", message: "" } as const, hasRefused: () => true };
  const ids = new ProxyProblems().update(siteWith("up"), driver, 0).map(({ id }) => id);
  expect(ids).toEqual(["reload", "refused:shop.test/api/"]);
});

test("a truncated status lists the replicas that are down first", () => {
  const { down, backends = [] } = backendFields(
    siteWith(...Array.from({ length: 99 }, () => "up" as const), "down")[0],
  );
  expect([down, backends.length, backends[0]?.replica]).toEqual([1, 64, 99]);
});

test("the problem of a verifier has the same ID and message whether the verifier is missing or forbidden", () => {
  const [missing, forbidden] = (["missing", "forbidden"] as const).map((access) => {
    const use = { caller: "shop/web", verifier: "sso/proxy", port: 80 };
    const sites = siteWith().map(({ backend, replicas }) => ({
      backend: { ...backend, verifier: { ...use, access, backend: { ...backend, members: [] } } },
      replicas,
      verifierFault: accessFaultOf(use, access),
    }));
    const problems = new ProxyProblems();
    problems.update(sites, working, 0);
    return problems.update(sites, working, failingMs).map(({ id, message }) => `${id} ${message}`);
  });
  expect(missing).toEqual([expect.stringMatching(/^verifier:shop\/web:k .* sso\/proxy is missing/)]);
  expect(forbidden).toEqual(missing);
});
