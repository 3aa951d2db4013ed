import { expect, test } from "bun:test";
import { ingress } from "./ingress.ts";

const errorOf = (name: string, value: string): string | undefined =>
  ingress.parameters.find((one) => one.name === name)?.fault?.(value);

test("trusted-proxies accepts up to 256 networks, including one per line", () => {
  const networks = (count: number): string =>
    Array.from({ length: count }, (_, n) => `2001:db8:${n}::/48`).join("\n");
  expect(errorOf("trusted-proxies", networks(256))).toBeUndefined();
  for (const value of [networks(257), "cdn.example.org", "192.0.2.0/33", "192.0.2.1 -f /etc/passwd"])
    expect(errorOf("trusted-proxies", value)).toStartWith("expected up to 256 addresses");
});

test("an error page is rejected if it is too large or only a file name", () => {
  expect(errorOf("error-page", "<p>Back soon")).toBeUndefined();
  expect(errorOf("error-page", "page.html")).toBe("expected HTML; error-page=@FILE reads a file");
  expect(errorOf("not-found-page", `<p>${"ü".repeat(16 * 1024)}`)).toBe("longer than 31 KiB");
});

test("access-log rejects an unknown mode", () => {
  expect(errorOf("access-log", "true")).toBe("expected off, on or queries");
});
