// Prints the surface of the TypeScript SDK as JSON. collect.py describes the format.
// Usage: node typescript_sdk.cjs SDK_DIR NODE_MODULES
const [sdk, modules] = process.argv.slice(2);
const ts = require(`${modules}/typescript`);

const ENTRIES = ['index', 'testing'];
const files = ts.sys.readDirectory(`${sdk}/src`, ['.ts']);
const program = ts.createProgram(files, { strict: true, target: ts.ScriptTarget.ES2022, lib: ['lib.es2022.d.ts'], types: [] });
const checker = program.getTypeChecker();
const surface = {};
/** The members of the surface that each declaration of an option stands for. */
const places = new Map();
const optionNames = new Set();
/** The declarations of the properties that a program must provide. */
const provided = new Set();
const visited = { true: new Set(), false: new Set() };

const isOwn = (node) => node.getSourceFile().fileName.startsWith(`${sdk}/src/`);
const isGenerated = (node) => node.getSourceFile().fileName.endsWith('/schema.ts');
const isPublic = (node) =>
  isOwn(node) &&
  !(ts.getCombinedModifierFlags(node) & (ts.ModifierFlags.Private | ts.ModifierFlags.Protected)) &&
  !(node.name && (ts.isPrivateIdentifier(node.name) || ts.isComputedPropertyName(node.name))) &&
  !ts.getJSDocTags(node).some(({ tagName }) => tagName.text === 'internal');

/** Returns the text of a constant expression, or undefined. A constant's name does not appear in it. */
function constantOf(node) {
  if (ts.isParenthesizedExpression(node)) return constantOf(node.expression);
  if (ts.isConditionalExpression(node)) return [node.whenTrue, node.whenFalse].map((part) => constantOf(part) ?? 'computed').join(' or ');
  if (ts.isCallExpression(node) || ts.isObjectLiteralExpression(node)) return undefined;
  const type = checker.getTypeAtLocation(node);
  if (type.isLiteral() || type.flags & ts.TypeFlags.BooleanLiteral) return checker.typeToString(type);
  return node.getText() === 'Infinity' ? 'Infinity' : undefined;
}

/**
 * Adds to `provided` the required properties of the types that flow into the SDK. The direction reverses at each parameter.
 * Only the SDK creates instances of its classes, and the API's messages, which grow with the schemas.
 */
function findProvided(type, isInput) {
  isInput &&= !(type.symbol?.flags & ts.SymbolFlags.Class);
  if (visited[isInput].has(type)) return;
  visited[isInput].add(type);
  if (type.isUnionOrIntersection()) return type.types.forEach((part) => findProvided(part, isInput));
  if (!(type.flags & ts.TypeFlags.Object)) return;
  if (type.objectFlags & ts.ObjectFlags.Reference) for (const each of checker.getTypeArguments(type)) findProvided(each, isInput);
  for (const signature of [...type.getCallSignatures(), ...type.getConstructSignatures()]) {
    if (!signature.declaration || !isPublic(signature.declaration)) continue;
    for (const parameter of signature.parameters) findProvided(checker.getTypeOfSymbol(parameter), !isInput);
    // The declared type is used because each instantiation of a generic method would produce further types.
    findProvided(checker.getSignatureFromDeclaration(signature.declaration).getReturnType(), isInput);
  }
  for (const index of checker.getIndexInfosOfType(type)) findProvided(index.type, isInput);
  for (const property of checker.getPropertiesOfType(type)) {
    const declarations = property.declarations?.filter((node) => isPublic(node) && !isGenerated(node)) ?? [];
    if (declarations.length === 0) continue;
    if (isInput && !(property.flags & ts.SymbolFlags.Optional)) for (const node of declarations) provided.add(node);
    findProvided(checker.getTypeOfSymbol(property), isInput);
  }
}

/** Callers pass arguments by position, so their names are not part of the surface. Overloads are merged. */
function addFunction(name, signatures) {
  const declarations = signatures.map(({ declaration }) => declaration).filter((node) => node && isPublic(node));
  if (declarations.length === 0) return;
  const members = (surface[`typescript ${name}()`] = {});
  const isRequired = (node) => node && !node.dotDotDotToken && !checker.isOptionalParameter(node);
  for (const { parameters } of declarations) {
    parameters.forEach(({ initializer }, i) => {
      const required = declarations.every((other) => isRequired(other.parameters[i]));
      members[`#${i}`] = required ? 'required' : ((initializer && constantOf(initializer)) ?? '');
    });
  }
}

function addType(name, type) {
  const members = (surface[`typescript ${name}`] = {});
  if (type.isUnion()) {
    for (const part of type.types) if (part.isLiteral()) members[checker.typeToString(part)] = '';
    return;
  }
  for (const base of type.isClass() ? type.getBaseTypes() : []) members[`base ${base.symbol.name}`] = '';
  for (const property of checker.getPropertiesOfType(type)) {
    const declarations = property.declarations?.filter(isPublic) ?? [];
    if (declarations.length === 0) continue;
    const isRequired = declarations.some((node) => provided.has(node));
    members[property.name] = property.flags & ts.SymbolFlags.Optional ? 'optional' : isRequired ? 'required property' : '';
    if (property.flags & ts.SymbolFlags.Method) addFunction(`${name}.${property.name}`, checker.getTypeOfSymbol(property).getCallSignatures());
    // The defaults of the API's fields are in the schemas.
    if (!name.endsWith('Options') || isGenerated(declarations[0])) continue;
    optionNames.add(property.name);
    for (const node of declarations) places.set(node, [...(places.get(node) ?? []), [members, property.name]]);
  }
}

/** Returns the option that an expression or a binding reads, as a property. */
function optionOf(node) {
  if (ts.isPropertyAccessExpression(node)) return optionNames.has(node.name.text) && checker.getSymbolAtLocation(node);
  if (!ts.isBindingElement(node) || !ts.isObjectBindingPattern(node.parent)) return undefined;
  const name = (node.propertyName ?? node.name).getText();
  return optionNames.has(name) && checker.getTypeAtLocation(node.parent).getProperty(name);
}

/** Returns the reader and the default of `{ x = 1 }`, `options.x ?? 1`, `options.x === true` and `options.x !== false`. */
function defaultIn(node) {
  if (ts.isBindingElement(node) && node.initializer) return [node, () => constantOf(node.initializer)];
  if (!ts.isBinaryExpression(node)) return [];
  const operator = node.operatorToken.getText();
  // As an operand, such as that of a range check, the fallback is not a default.
  const isOperand = ts.isParenthesizedExpression(node.parent) && /^[<>]/.test(node.parent.parent.operatorToken?.getText());
  if (operator === '??' && !isOperand) return [node.left, () => constantOf(node.right)];
  const flag = { '=== true': 'false', '!== false': 'true' }[operator.length === 3 && `${operator} ${node.right.getText()}`];
  return flag ? [node.left, () => flag] : [];
}

function addDefaults(node) {
  const [reader, evaluate] = defaultIn(node);
  const uses = ((reader && optionOf(reader))?.declarations ?? []).flatMap((each) => places.get(each) ?? []);
  const constant = uses.length > 0 && evaluate();
  for (const [members, name] of constant ? uses : []) members[`${name} default ${constant}`] = '';
  ts.forEachChild(node, addDefaults);
}

const sourceOf = (entry) => program.getSourceFile(`${sdk}/src/${entry}.ts`) ?? program.getSourceFile(`${sdk}/src/${entry}/index.ts`);
const exportsOf = (entry) => checker.getExportsOfModule(checker.getSymbolAtLocation(sourceOf(entry)));
const resolve = (alias) => (alias.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(alias) : alias);

for (const symbol of ENTRIES.flatMap(exportsOf).map(resolve)) {
  // The unit tests of a program build a Context by hand.
  if (symbol.flags & ts.SymbolFlags.Type) findProvided(checker.getDeclaredTypeOfSymbol(symbol), /^Context$|Options$/.test(symbol.name));
  if (symbol.flags & ts.SymbolFlags.Value) findProvided(checker.getTypeOfSymbol(symbol), false);
}
for (const entry of ENTRIES) {
  const exported = (surface[`typescript module ${entry}`] = {});
  for (const alias of exportsOf(entry)) {
    const symbol = resolve(alias);
    const isValue = symbol.flags & ts.SymbolFlags.Value && !alias.declarations.some(ts.isTypeOnlyImportOrExportDeclaration);
    exported[isValue ? `value ${alias.name}` : alias.name] = exported[alias.name] = '';
    if (symbol.flags & ts.SymbolFlags.Type) addType(alias.name, checker.getDeclaredTypeOfSymbol(symbol));
    const type = isValue && checker.getTypeOfSymbol(symbol);
    if (type) addFunction(alias.name, [...type.getCallSignatures(), ...type.getConstructSignatures()]);
  }
}
for (const file of program.getSourceFiles()) if (isOwn(file)) addDefaults(file);
console.log(JSON.stringify(surface));
