// Declares the type of a shell script imported as text.

declare module "*.sh" {
  const source: string;
  export default source;
}
