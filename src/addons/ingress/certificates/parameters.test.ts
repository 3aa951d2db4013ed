import { expect, test } from "bun:test";
import { certificateFault, certificateParameters, settingsOf } from "./parameters.ts";

test.each([
  ["mail", " Ann+tls@example.org\n", "ann@example.org,bob@example.org"],
  ["authority", "Staging", "http://ca.example.org/directory"],
  ["authority", "https://ca.example.org/directory", "constructor"],
  ["authority-account", "kid-1:zWNDZM6eQGHWpSRTPal5eIUYFTu7EajVIoguysqZ9wG4", "kid-1"],
  ["dns-hook", "http://ann:secret@dns.example.org/acme", "dns.example.org"],
  ["resolver", "[2001:db8::1]:5353", "192.0.2.1:0"],
  ["resolver", "2001:db8::1", "dns.example.org"],
])("%s accepts %j and rejects %j", (name, right, wrong) => {
  const fault = certificateParameters.find((one) => one.name === name)?.fault;
  expect(fault?.(right)).toBeUndefined();
  expect(fault?.(wrong)).toStartWith("expected ");
});

test("the short authority names refer to Let's Encrypt, which needs no authority-ca", () => {
  expect(settingsOf({ authority: "staging" }).authority).toContain("acme-staging-v02");
  expect(certificateFault({ values: { "authority-ca": "x" } })).toContain("private CA");
  expect(certificateFault({ values: {} })).toBeUndefined();
});
