import { expect, test } from "bun:test";
import { commandLine, commandLineBytesMax } from "./command-line.ts";

const route = { source: undefined, isLocalTable: false };
const link = {
  addresses: ["192.0.2.7/32", "2001:db8::7/128"],
  routes: [
    { ...route, to: "0.0.0.0/0", via: "192.0.2.1" },
    { ...route, to: "::/0", via: "fe80::1" },
  ],
};
const spec = {
  env: ["HOSTNAME=web-0", "NESTED=a=$(HOSTNAME)"],
  names: { server: "192.0.2.53", domains: [] },
};

test.each([
  [[], ""],
  [["--ipv4=$(MUSTER_IPV4)/32", "$(MUSTER_IPV4_GATEWAY)"], "--ipv4=192.0.2.7/32 192.0.2.1"],
  [["$(MUSTER_IPV6),$(MUSTER_IPV6_GATEWAY),$(MUSTER_DNS)"], "2001:db8::7,fe80::1,192.0.2.53"],
  [["$(HOSTNAME)", "$$(OTHER)", "$HOME", "$(NESTED)"], "web-0 $(OTHER) $HOME a=$(HOSTNAME)"],
])("the arguments %j become %j", (args, value) => {
  expect(commandLine({ ...spec, args }, link)).toEqual({ ok: true, value });
});

test("a variable that the replica lacks is refused by name", () => {
  expect(commandLine({ env: ["HOSTNAME=a"], args: ["$(MUSTER_IPV4)"] }, undefined)).toEqual({
    ok: false,
    error: "the command uses $(MUSTER_IPV4), but this replica has only the variables HOSTNAME",
  });
});

test("the length limit applies after the expansion", () => {
  const env = [`A=${"a".repeat(commandLineBytesMax)}`];
  expect(commandLine({ env, args: ["$(A)"] }, link).ok).toBe(true);
  expect(commandLine({ env, args: ["$(A)b"] }, link).ok).toBe(false);
});
