/**
 * `muster ingress password`: prints an entry for the `users` field of a host. It does not contact an agent.
 */
import { userPattern } from "../../model/entrance/site-values.ts";
import { givenContent, onlyLineOf } from "../configs/given-content.ts";
import { show } from "../root.ts";
import type { entranceParent } from "./certificate.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";

/**
 * The bcrypt cost, the same as htpasswd's default. It is low because the proxy verifies the hash on every
 * request.
 */
const cost = 5;
/** bcrypt ignores bytes beyond this length. */
const passwordBytesMax = 72;

export function registerPassword(entrance: ReturnType<typeof entranceParent>, context: CliContext): void {
  entrance
    .command("password")
    .description(
      "print a line for the users of a host; the password is asked for, or comes by standard input",
    )
    .argument("<user>", "the name that the visitor types")
    .option("--compose", "write each $ as $$, as a Compose file needs it")
    .action(async (user, options, command) => {
      if (!userPattern.test(user))
        throw usageFailure(
          "a user's name has letters, digits and ._@+-, 64 at most",
          "the password is no argument: it is asked for",
        );
      const name = `${user}'s password`;
      const password = await givenContent(context.console, {
        kind: "secret",
        name,
        file: undefined,
        isExact: true,
      });
      const typed = (typeof password === "string" ? onlyLineOf(password) : undefined) ?? "";
      if (typed === "" || /\p{Cc}/u.test(typed) || Buffer.byteLength(typed) > passwordBytesMax)
        throw usageFailure(`a password is one line of 1 to ${passwordBytesMax} bytes in UTF-8`);
      const plain = `${user}:${await Bun.password.hash(typed, { algorithm: "bcrypt", cost })}`;
      const line = options.compose === true ? plain.replaceAll("$", () => "$$") : plain;
      await show(context, command.optsWithGlobals(), { line }, () => `${line}\n`);
    });
}
