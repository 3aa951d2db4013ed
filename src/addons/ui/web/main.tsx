/** The entry point of the web dashboard. */
import { render } from "preact";
import { App } from "./app.tsx";
import { signIn } from "./connection.ts";
import { SignIn } from "./sign-in.tsx";

const problem = await signIn();
render(problem === undefined ? <App /> : <SignIn problem={problem} />, document.body);
