/**
 * The NATS add-on, which publishes the fleet's events to a NATS server. Documented in docs/guides/nats.md.
 */
import { namespacesParameter, type Addon } from "../addon.ts";

function expecting(form: RegExp, description: string): (value: string) => string | undefined {
  return (value) => (form.test(value) ? undefined : `expected ${description}`);
}

function serverFault(value: string): string | undefined {
  if (value.includes("@"))
    return "the URL must not contain credentials: use user and password, token, or creds";
  const isServer = (one: string): boolean =>
    /^((nats|tls):\/\/)?([\w.-]+|\[[\da-f:]+\])(:\d+)?$/i.test(one) &&
    URL.canParse(`nats://${one.replace(/^.*\/\//, "")}`);
  return value.split(",").every((one) => isServer(one.trim()))
    ? undefined
    : "expected nats://HOST:PORT or tls://HOST:PORT, or a comma-separated list of them";
}

export const nats: Addon = {
  name: "nats",
  summary: "publishes deployment and node events to a NATS server with JetStream",
  namespace: "muster",
  namesServer: () => true,
  parameters: [
    {
      name: "server",
      help: "nats://HOST:PORT or tls://HOST:PORT; separate several with commas",
      required: true,
      fault: serverFault,
    },
    {
      name: "stream",
      help: "JetStream stream name; created if it does not exist",
      default: "MUSTER",
      fault: expecting(/^[\w-]{1,64}$/, "letters, digits, _ and -"),
    },
    {
      name: "prefix",
      help: "prefix of all subjects",
      default: "muster",
      fault: expecting(/^[\w-]{1,64}(\.[\w-]{1,64}){0,7}$/, "dot-separated tokens, such as fleet.berlin"),
    },
    namespacesParameter,
    { name: "user", help: "NATS user name" },
    { name: "password", help: "NATS password", secret: true },
    { name: "token", help: "NATS authentication token", secret: true },
    {
      name: "creds",
      help: "contents of a .creds file",
      secret: true,
      fault: expecting(
        /BEGIN NATS USER JWT[^]*BEGIN USER NKEY SEED/,
        "the contents of a .creds file, with a JWT and a seed",
      ),
    },
    {
      name: "ca",
      help: "CA certificate that signed the server's certificate, as PEM",
      secret: true,
      fault: expecting(/-----BEGIN CERTIFICATE-----/, "a certificate in PEM"),
    },
  ],
  fault({ values, secrets }) {
    if ((values["user"] !== undefined) !== secrets.includes("password"))
      return "user and password must be set together";
    const credentials = secrets.filter((name) => name !== "ca");
    return credentials.length > 1
      ? `${credentials.join(" and ")} are different authentication methods: set only one`
      : undefined;
  },
  // Updates are stop-first, because two running replicas would both publish node events.
  manifest: (_declaring, container) => ({ ...container, api: "read", update: { order: "stop-first" } }),
  hint: ({ values }) =>
    `Subscribe to ${values["prefix"]}.> for new events. Past events are in the stream ${values["stream"]}.`,
  // Imported lazily, so that other commands do not load the NATS client.
  run: async (running) => (await import("./run.ts")).publishEvents(running),
};
