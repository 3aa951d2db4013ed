import { expect, test } from "bun:test";
import { parseSecrets } from "./drivers.ts";

test("a secret is read from lines or from JSON", () => {
  for (const content of ["user=a\r\nkey=b==\n", '{"user": "a", "key": "b=="}'])
    expect(parseSecrets("login", { content })).toEqual({ user: "a", key: "b==" });
});

test("a malformed secret is refused without being quoted", () => {
  for (const content of ["hunter2", '{"key": hunter2=}', '{"hunter2": 1}'])
    expect(() => parseSecrets("login", { content })).toThrow(/^the secret login must (?!.*hunter2)/);
});
