"""The stages of `kit.py build`. Start at grading.py."""
