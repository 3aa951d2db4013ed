/** Tells the fleet's events to a NATS server. docs/guides/nats.md is its manual. */
import { namespacesParameter, type Shipped } from "../shipped.ts";

function expecting(form: RegExp, words: string): (value: string) => string | undefined {
  return (value) => (form.test(value) ? undefined : `expected ${words}`);
}

function serverFault(value: string): string | undefined {
  if (value.includes("@")) return "credentials are secrets, and go into user and password, token or creds";
  const isServer = (one: string): boolean =>
    /^((nats|tls):\/\/)?([\w.-]+|\[[\da-f:]+\])(:\d+)?$/i.test(one) &&
    URL.canParse(`nats://${one.replace(/^.*\/\//, "")}`);
  return value.split(",").every((one) => isServer(one.trim()))
    ? undefined
    : "expected nats://HOST:PORT or tls://HOST:PORT, or several with commas";
}

export const nats: Shipped = {
  name: "nats",
  summary: "tells the events of deployments and machines to a NATS server with JetStream",
  namespace: "muster",
  parameters: [
    {
      name: "server",
      help: "nats://HOST:PORT or tls://HOST:PORT; several with commas",
      required: true,
      fault: serverFault,
    },
    {
      name: "stream",
      help: "the stream that it finds or makes",
      default: "MUSTER",
      fault: expecting(/^[\w-]{1,64}$/, "letters, digits, _ and -"),
    },
    {
      name: "prefix",
      help: "the beginning of all subjects",
      default: "muster",
      fault: expecting(
        /^[\w-]{1,64}(\.[\w-]{1,64}){0,7}$/,
        "words with dots between them, such as fleet.berlin",
      ),
    },
    namespacesParameter,
    { name: "user", help: "the user at the server" },
    { name: "password", help: "that user's password", secret: true },
    { name: "token", help: "the server's token", secret: true },
    {
      name: "creds",
      help: "the text of a .creds file",
      secret: true,
      fault: expecting(
        /BEGIN NATS USER JWT[^]*BEGIN USER NKEY SEED/,
        "the text of a .creds file, with a JWT and a seed",
      ),
    },
    {
      name: "ca",
      help: "the certificate that has signed the server's, as PEM",
      secret: true,
      fault: expecting(/-----BEGIN CERTIFICATE-----/, "the text of a certificate, as PEM"),
    },
  ],
  fault({ values, secrets }) {
    if ((values["user"] !== undefined) !== secrets.includes("password"))
      return "user and password go together";
    const given = secrets.filter((name) => name !== "ca");
    return given.length > 1 ? `${given.join(" and ")} are different ways to log in: give one` : undefined;
  },
  // Two at once would each tell what happens to machines.
  manifest: (_declaring, container) => ({ ...container, api: "read", update: { order: "stop-first" } }),
  hint: ({ values }) =>
    `Subscribe to ${values["prefix"]}.> for what comes; the stream ${values["stream"]} has what was.`,
  // No other command pays for loading NATS's client.
  run: async (running) => (await import("./run.ts")).publishEvents(running),
};
