from tests.support.other_languages import class_path, node  # noqa: F401  (fixtures)
