/** The entry point of the web dashboard. */
import { render } from "preact";
import { App } from "./app.tsx";
import { signIn } from "./connection.ts";
import { KeptOut } from "./kept-out.tsx";

const problem = await signIn();
render(problem === undefined ? <App /> : <KeptOut problem={problem} />, document.body);
