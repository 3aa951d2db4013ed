/**
 * `muster ingress password`: prints an entry for the `users` field of a host. It does not contact an agent.
 */
import { userPattern } from "../../model/ingress/site-values.ts";
import { readContent, onlyLineOf } from "../configs/read-content.ts";
import { show } from "../root.ts";
import type { ingressParent } from "./certificate.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";

/**
 * The bcrypt cost, the same as htpasswd's default. It is low because the proxy verifies the hash on every
 * request.
 */
const cost = 5;
/** bcrypt ignores bytes beyond this length. */
const passwordBytesMax = 72;

export function registerPassword(ingress: ReturnType<typeof ingressParent>, context: CliContext): void {
  ingress
    .command("password")
    .description(
      "print an entry for the users field of a host; prompts for the password or reads it from standard input",
    )
    .argument("<user>", "the user name for HTTP basic authentication")
    .option("--compose", "escape each $ as $$, for use in a Compose file")
    .action(async (user, options, command) => {
      if (!userPattern.test(user))
        throw usageFailure(
          "a user name must consist of at most 64 letters, digits and ._@+-",
          "do not pass the password as an argument: the command prompts for it",
        );
      const name = `${user}'s password`;
      const password = await readContent(context.console, {
        kind: "secret",
        name,
        file: undefined,
        isExact: true,
      });
      const typed = (typeof password === "string" ? onlyLineOf(password) : undefined) ?? "";
      if (typed === "" || /\p{Cc}/u.test(typed) || Buffer.byteLength(typed) > passwordBytesMax)
        throw usageFailure(`a password must be one line of 1 to ${passwordBytesMax} bytes of UTF-8`);
      const plain = `${user}:${await Bun.password.hash(typed, { algorithm: "bcrypt", cost })}`;
      const line = options.compose === true ? plain.replaceAll("$", () => "$$") : plain;
      await show(context, command.optsWithGlobals(), { line }, () => `${line}\n`);
    });
}
