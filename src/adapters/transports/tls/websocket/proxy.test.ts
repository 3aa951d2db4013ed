import { expect, test } from "bun:test";
import { proxyFor } from "./proxy.ts";

const site = new URL("wss://fleet.example.com/n1");

test("the scheme selects the variable, and the lower-case name takes precedence", () => {
  const environment = { HTTPS_PROXY: "a:1", https_proxy: " b:2\r", HTTP_PROXY: "HTTPS://C:3/" };
  expect(proxyFor(site, environment)?.url).toBe("http://b:2");
  expect(proxyFor(new URL("ws://n1:7440"), environment)?.url).toBe("https://c:3");
  expect(proxyFor(site, { HTTP_PROXY: "a:1" })).toBeUndefined();
});

test("a password moves from the URL into a header", () => {
  expect(proxyFor(site, { HTTPS_PROXY: "http://CORP%5Cann:p@ss%23100%@proxy:3128" })).toEqual({
    variable: "HTTPS_PROXY",
    url: "http://proxy:3128",
    headers: { "Proxy-Authorization": `Basic ${btoa("CORP\\ann:p@ss#100%")}` },
  });
});

test.each(["socks5://ann:4711@proxy", "http://ann:4711#x@proxy", "http://ann:4711/x@proxy", "ann:4711@"])(
  "the error for the invalid proxy %s does not show the password",
  (HTTPS_PROXY) =>
    expect(() => proxyFor(site, { HTTPS_PROXY })).toThrow(/^\$HTTPS_PROXY is not a URL(?!.*4711)/),
);

test.each([
  ["*", site.href, true],
  ["other, EXAMPLE.com", site.href, true],
  ["*.example.com:443", site.href, true],
  [".example.com:80", site.href, false],
  ["ample.com,", site.href, false],
  ["10.0.0.0/8", "wss://10.1.2.3", true],
  ["10.0.0.0/16,2.3,10.0.0.0/99", "wss://10.1.2.3", false],
  ["fd00::/8", "wss://[fd00::1]", true],
  ["[fd00::1]:443", "wss://[fd00::1]", true],
])("NO_PROXY=%s bypasses the proxy for %s: %p", (NO_PROXY, url, isDirect) => {
  expect(proxyFor(new URL(url), { HTTPS_PROXY: "proxy:1", NO_PROXY }) === undefined).toBe(isDirect);
});
