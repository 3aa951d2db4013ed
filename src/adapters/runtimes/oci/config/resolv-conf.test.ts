import { expect, test } from "bun:test";
import { resolverFile } from "./resolv-conf.ts";

const over = (files: Readonly<Record<string, string>>): string => resolverFile((path) => files[path]);
const stub = "# by systemd-resolved\nnameserver 127.0.0.53\noptions edns0 trust-ad\nsearch shop.example\n";

test("the host's reachable nameservers, domains and options are used", () => {
  expect(over({ "/etc/resolv.conf": "search a.example\nnameserver 10.0.0.53\nnameserver fd00::53\n" })).toBe(
    "search a.example\nnameserver 10.0.0.53\nnameserver fd00::53\n",
  );
});

test("loopback and link-local nameservers are omitted", () => {
  const lines = ["127.0.0.1", "::1", "0.0.0.0", "fe80::1%eth0", "FE80::2", "::ffff:127.0.0.1", "192.0.2.1"];
  const text = lines.map((address) => `nameserver ${address}\n`).join("");
  expect(over({ "/etc/resolv.conf": text })).toBe("nameserver 192.0.2.1\n");
});

test("a stub resolver on loopback is replaced by its upstream servers", () => {
  const upstream = "nameserver 192.0.2.7\nsearch other.example\n";
  for (const path of ["/run/systemd/resolve/resolv.conf", "/run/NetworkManager/no-stub-resolv.conf"])
    expect(over({ "/etc/resolv.conf": stub, [path]: upstream })).toBe(
      "options edns0 trust-ad\nsearch shop.example\nnameserver 192.0.2.7\n",
    );
});

test("a loopback resolver with unknown upstreams is reached through the node", () => {
  expect(over({ "/etc/resolv.conf": "nameserver 127.0.0.1\n" })).toBe("nameserver 169.254.1.1\n");
});

test("a host without nameservers gives the container none", () => {
  expect(over({})).toBe("");
  expect(over({ "/etc/resolv.conf": "search a.example\n" })).toBe("search a.example\n");
});

test("the node's DNS server is the only nameserver, and the fleet's domains are searched first", () => {
  const names = { server: "169.254.1.1", domains: ["shop.muster.internal", "muster.internal"] };
  expect(resolverFile((path) => ({ "/etc/resolv.conf": stub })[path], { names })).toBe(
    "search shop.muster.internal muster.internal shop.example\noptions edns0 trust-ad\nnameserver 169.254.1.1\n",
  );
  expect(resolverFile(() => undefined, { names })).toBe(
    "search shop.muster.internal muster.internal\nnameserver 169.254.1.1\n",
  );
});

test("the spec's domains and options replace the host's", () => {
  const files = (path: string): string | undefined => ({ "/etc/resolv.conf": stub })[path];
  const resolvers = { servers: ["192.0.2.53"], domains: ["other.example"], options: ["ndots:2"] };
  expect(resolverFile(files, { resolvers })).toBe(
    "search other.example\noptions ndots:2\nnameserver 192.0.2.53\n",
  );
  const names = { server: "169.254.1.1", domains: ["muster.internal"] };
  expect(resolverFile(files, { resolvers, names })).toBe(
    "search muster.internal other.example\noptions ndots:2\nnameserver 169.254.1.1\n",
  );
  expect(resolverFile(files, { resolvers: { domains: ["."] }, names })).toBe(
    "search muster.internal\noptions edns0 trust-ad\nnameserver 169.254.1.1\n",
  );
});

test("on the host network, the host's nameservers are used, including loopback", () => {
  const files = (path: string): string | undefined => ({ "/etc/resolv.conf": stub })[path];
  expect(resolverFile(files, { machineNamespaces: ["network"] })).toBe(
    "options edns0 trust-ad\nsearch shop.example\nnameserver 127.0.0.53\n",
  );
});

test("the host's timeout and attempts options are dropped when the node is the nameserver", () => {
  const names = { server: "169.254.1.1", domains: ["muster.internal"] };
  const read = (options: string) => () => `nameserver 192.0.2.1\nnameserver 192.0.2.2\noptions ${options}\n`;
  const pending = (line: string): string => `search muster.internal\n${line}nameserver 169.254.1.1\n`;
  expect(resolverFile(read("timeout:1 attempts:1"), { names })).toBe(pending(""));
  expect(resolverFile(read("timeout:1 ndots:2"), { names })).toBe(pending("options ndots:2\n"));
  const resolvers = { options: ["timeout:2"] };
  expect(resolverFile(read("timeout:1"), { names, resolvers })).toBe(pending("options timeout:2\n"));
  expect(resolverFile(read("timeout:1"))).toContain("options timeout:1");
});
