export default {
  testRunner: 'jest',
  jest: { configFile: 'test/mutation/jest.config.mjs', enableFindRelatedTests: false },
  testRunnerNodeArgs: ['--experimental-vm-modules', '--disable-warning=ExperimentalWarning'],
  coverageAnalysis: 'perTest',
  concurrency: 1,
  mutator: {
    // Nest decorates parameters.
    legacyDecorators: true,
    // leaves conditions, comparisons, logical operators and booleans
    excludedMutations: [
      'ArithmeticOperator',
      'ArrayDeclaration',
      'ArrowFunction',
      'AssignmentOperator',
      'BitwiseOperator',
      'BlockStatement',
      'CallExpression',
      'MethodExpression',
      'ObjectLiteral',
      'OptionalChaining',
      'Regex',
      'StringLiteral',
      'UnaryOperator',
      'UpdateOperator',
    ],
  },
  disableTypeChecks: false,
  ignorePatterns: ['/.tmp', '/dist', '/site', '/bench'],
  tempDirName: '.tmp/stryker',
  cleanTempDir: 'always',
  // A timeout counts as a kill, so a busy machine must not cause one.
  timeoutMS: 60_000,
  timeoutFactor: 3,
  dryRunTimeoutMinutes: 30,
  // Jest never frees ES modules.
  maxTestRunnerReuse: 10,
  reporters: ['clear-text', 'html', 'progress'],
  clearTextReporter: { reportTests: false, logTests: false },
  htmlReporter: { fileName: '.tmp/mutation.html' },
};
